/** Does what a developer does, with the Node.js of other platforms. The tests of a target build on each other. */
import fs from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { whilePaused } from '../processes/support/paused.ts';
import { freePorts } from '../support/free-ports.ts';
import { LOGDRIVE, type Program, Project } from './support/project.ts';
import { HAS_TOOLS, NATIVE, TARGETS } from './support/targets.ts';

const NODES = ['n1', 'n2', 'n3'];
const CLUSTER = 'data/3-nodes';
const TIMEOUT = ['--timeout', '200s'];
/** Windows itself has no signal that pauses a process. */
const CAN_PAUSE = process.platform !== 'win32';

for (const target of TARGETS) {
  describe.skipIf(target !== NATIVE && !HAS_TOOLS)(target.name, () => {
    const { electionMs = 2_000 } = target;
    const isWindows = target.reports.startsWith('win32');
    const settings = {
      LOGDRIVE_RAFT__ELECTION_MS_MIN: `${electionMs}`,
      LOGDRIVE_RAFT__ELECTION_MS_MAX: `${2 * electionMs}`,
      LOGDRIVE_WAL__SEGMENT_BYTES: '65536',
      LOGDRIVE_LIMITS__BATCH_BYTES_MAX: '65536',
      LOGDRIVE_LIMITS__RECORD_BYTES_MAX: '16384',
      LOGDRIVE_WAL__PACK_AFTER_MS: '2000',
      LOGDRIVE_COMPACTION__LAG_MS_MAX: '1000',
    };
    let project: Project;
    let port: number;
    let servers: string;
    let dev: Program | undefined;
    /** The test kills nodes, so their exits are no crashes. */
    let isKilling = false;
    let exitsSeen = 0;

    async function startDev(): Promise<void> {
      const flags = ['--nodes', 3, '--data-dir', project.typed('./data'), '--port', port, '--kafka-port', port + 30];
      dev = project.start([LOGDRIVE, 'dev', ...flags], settings);
      exitsSeen = 0;
      await dev.prints(isWindows ? /nodes are ready.*taskkill \/F \/PID \d+/s : /nodes are ready.*kill -9 \d+/s);
    }

    /** The lock of `dev` comes first, so that killing in this order restarts no node. */
    function locks(): string[] {
      const paths = [project.path('data/dev.lock'), ...NODES.map((id) => project.path(CLUSTER, id, 'lock'))];
      return paths.filter((path) => fs.existsSync(path));
    }

    const pidIn = (lock: string): string => fs.readFileSync(lock, 'utf8').split(' ')[0]!;

    /** Runs a step of app.mjs as the child of a script, which is a batch file on Windows. */
    function underLock(...args: readonly string[]): Program {
      if (isWindows) project.write('run app.cmd', '@"%NODE_PROGRAM%" app.mjs %*\r\n');
      else project.write('run app', '#!/bin/sh\n"$NODE_PROGRAM" app.mjs "$@"\nexit $?\n');
      const flags = ['-s', servers, '--session', `${5 * electionMs}ms`];
      return project.start([LOGDRIVE, 'lock', 'nightly', ...flags, '--', isWindows ? 'run app' : './run app', ...args]);
    }

    /** Saves the programs of a page under the names that it gives them. */
    function savePrograms(page: string): void {
      const text = fs.readFileSync(project.path('node_modules/logdrive', page), 'utf8');
      for (const [, name, code] of text.matchAll(/[Ss]ave this as `(\w+\.mjs)`.*?```js\n(.*?)```/gs)) {
        project.write(
          name!,
          code!.replace(/\b44[345]7\b/g, (old) => `${port + Number(old) - 4437}`),
        );
      }
    }

    beforeAll(async () => {
      port = (await freePorts(42))[0]!;
      servers = [0, 10, 20].map((step) => `127.0.0.1:${port + step}`).join();
      project = new Project(target);
      project.install();
    });

    afterEach(() => {
      const exits = dev?.text().match(/exited with code|FATAL/g)?.length ?? 0;
      const hasCrashed = exits > exitsSeen && !isKilling;
      exitsSeen = exits;
      isKilling = false;
      expect(hasCrashed, dev?.text()).toBe(false);
    });

    afterAll(() => project.remove());

    test('Node.js is that of the target', async () => {
      expect(await project.app('platform')).toBe(target.reports);
    });

    test('the test broker survives a kill, and serves KafkaJS', () => project.app('testBroker'));

    test('an embedded broker keeps its records on disk', () => project.app('embedded'));

    test('dev starts three nodes', startDev);

    test("the README's programs run", async () => {
      savePrograms('README.md');
      const tail = project.start(['log.mjs']);
      expect(await project.start(['queue.mjs']).ends()).toContain('mailed ann');
      await tail.prints(/0 book/);
      tail.pressCtrlC();
      await tail.ends('any');
    });

    test("the tutorial's reader and worker resume after a kill", async () => {
      savePrograms('docs/tutorial.md');
      expect(await project.start(['visit.mjs', 'home']).ends()).toContain('stored at offset 0');
      expect(await project.start(['buy.mjs', 'book']).ends()).toContain('stored job');
      const runUntil = async (program: string, pattern: RegExp): Promise<void> => {
        const running = project.start([program]);
        await running.prints(pattern);
        await project.app('kill', (await running.prints(/kill -9 (\d+)/))[1]!);
      };
      await runUntil('reader.mjs', /0 home/);
      await runUntil('worker.mjs', /charged for book.*delivery 1/s);
      await project.start(['visit.mjs', 'checkout']).ends();
      await runUntil('reader.mjs', /1 checkout/);
      await runUntil('worker.mjs', /^(?!.*charged).*delivery 2/s);
    });

    test('KafkaJS produces and consumes', () => project.app('kafka', /one broker: (\S+)/.exec(dev!.text())![1]!));

    test('topics may differ only in case, or have the names of devices', () => project.app('names', servers));

    test('retention and compaction remove records', () => project.app('retention', servers));

    test('records move to an archive in a folder', () => project.app('archive', servers));

    test('a topic is deleted while it is read', () => project.app('deletion', servers, CLUSTER));

    test('segments that have been read are packed', () => project.app('packing', servers, CLUSTER));

    test('a backup in a file or in a new folder is restored', async () => {
      for (const [name, path] of Object.entries({ 'from-file': 'one.backup', 'from-folder': 'backups/daily/' })) {
        const flags = [project.typed(path), '-t', 'Orders', '-s', servers, ...TIMEOUT];
        await project.logdrive('snapshot', 'save', ...flags);
        await project.logdrive('snapshot', 'restore', ...flags, '--as', name);
      }
      await project.app('restored', servers);
    });

    test('--data-dir finds a node, which serves the console', async () => {
      const text = await project.logdrive('console', '--print', '--data-dir', project.typed(`${CLUSTER}/n1`));
      expect((await fetch(new URL('app.js', /http\S+/.exec(text)![0]))).status).toBe(200);
    });

    test('doctor measures the disk, and says only on Windows that it is for development', async () => {
      const text = await project.start([LOGDRIVE, 'doctor', '--data-dir', 'unused', '--duration', '200ms']).ends('any');
      expect(text).toMatch(/^timeouts --raft-heartbeat-ms/m);
      expect(text.includes('is for development')).toBe(isWindows);
    });

    test('lock passes its arguments to a script', async () => {
      const words = ['two words', 'a&b|c', 'say "hi"', '', 'C:\\my folder\\', '!x!', '^'];
      expect(await underLock('print', ...words).ends()).toContain(JSON.stringify(words));
      const percent = await underLock('print', '%PATH%').ends(isWindows ? 2 : 0);
      expect(percent).toContain(isWindows ? 'cannot contain %' : '["%PATH%"]');
    });

    test('a second dev on the same folder is refused', async () => {
      const second = project.start([LOGDRIVE, 'dev', '--data-dir', 'data', '--port', port + 40]);
      expect(await second.ends(1)).toMatch(/is used by process \d+/);
    });

    test('a killed node returns', async () => {
      isKilling = true;
      await project.app('kill', pidIn(project.path(CLUSTER, 'n2/lock')));
      await dev!.prints(/n2 is running again/);
    });

    if (!isWindows) {
      test('the cluster continues after the machine has slept', async () => {
        const pids = locks().map(pidIn).map(Number);
        const signal = (name: NodeJS.Signals): void => {
          for (const pid of pids) process.kill(pid, name);
        };
        await whilePaused({ signal }, () => sleep(4 * electionMs));
        await project.app('kept', servers);
      });
    }

    test('Ctrl-C drains the nodes, which then start again', async () => {
      dev!.pressCtrlC();
      expect(await dev!.ends()).not.toMatch(/while stopping|did not stop/);
      expect(locks()).toEqual([]);
      await startDev();
      await project.app('kept', servers);
    });

    test('when the whole cluster is killed, lock stops its script and the child of that script', async () => {
      const holder = underLock('idle');
      const [, pid] = await holder.prints(/pid (\d+)/);
      await project.app('kill', ...locks().map(pidIn));
      await holder.ends('any');
      await project.app('ended', pid!);
    });

    test('the killed cluster starts again, although another process has the pid of a node', async () => {
      // On a real machine, a pid is not reused within the seconds to which ps rounds.
      await sleep(3_000);
      const other = project.start(['app.mjs', 'idle']);
      const [, pid] = await other.prints(/pid (\d+)/);
      const inNode = (name: string): string => project.path(CLUSTER, 'n1', name);
      const old = pidIn(inNode('lock'));
      fs.writeFileSync(inNode('lock'), fs.readFileSync(inNode('lock'), 'utf8').replace(old, pid!));
      for (const name of fs.readdirSync(inNode('.')).filter((name) => name.startsWith('held.'))) {
        fs.renameSync(inNode(name), inNode(name.replace(`.${old}.`, `.${pid}.`)));
      }
      await startDev().finally(() => other.child.kill('SIGKILL'));
      await project.app('kept', servers);
    });

    test('the files of a stopped node are verified', async () => {
      dev!.pressCtrlC();
      await dev!.ends();
      const folder = project.typed(`${CLUSTER}/n1`);
      await project.logdrive('wal', 'verify', folder);
    });

    if (CAN_PAUSE) {
      test('a paused node keeps its folder, also if its lock accepts no more connections', async () => {
        const serve = [LOGDRIVE, 'serve', '--bootstrap', '--data-dir', 'alone', '--listen', '127.0.0.1:0'];
        if (isWindows) {
          const refused = project.start(serve);
          await refused.prints(/is for development.*--allow-windows/);
          await refused.ends(2);
          serve.push('--allow-windows');
        }
        const first = project.start(serve);
        await first.prints(/node started/);
        await whilePaused({ signal: (name) => void first.child.kill(name) }, async () => {
          const socket = fs.readdirSync(project.path('alone')).find((name) => name.startsWith('held.'))!;
          if (isWindows) await project.app('occupyPipe', socket);
          const second = project.start(serve);
          await second.prints(/node started|holds the lock/);
          // QEMU can tell a process another start time than /proc shows to others, so the holder may seem to be remote.
          const where = target.name === 'arm64' ? '( of another container or machine)?' : '';
          const pid = pidIn(project.path('alone/lock'));
          expect(second.text()).toMatch(new RegExp(`process ${pid}${where} is alive and holds the lock`));
          await second.ends(1);
        });
        first.pressCtrlC();
        await first.ends();
      });
    }

    test('dev --secure removes its temporary folder', async () => {
      const secure = project.start([LOGDRIVE, 'dev', '--nodes', 1, '--secure', '--port', port + 40]);
      const [, folder] = await secure.prints(/data in (.*).1-nodes\. /);
      expect(project.exists(folder!)).toBe(true);
      secure.pressCtrlC();
      await secure.ends();
      expect(project.exists(folder!)).toBe(false);
    });
  });
}
