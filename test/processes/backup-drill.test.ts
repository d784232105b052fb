/** The commands of docs/backups.md as it prints them, with real nodes and a real bucket. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { readdir, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { type Client, connect, type Job, utf8 } from '../../src/client/index.ts';
import { BACKUP_METRICS } from '../../src/tools/backup/repository/continuous.ts';
import type { PointRow } from '../../src/tools/backup/repository/points.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { startSeaweed } from '../support/seaweedfs.ts';
import { skipWithout } from '../support/tools.ts';
import { listOf } from '../tools/backup/support/scene.ts';
import { LOGDRIVE, Running } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

const MANUAL = readFileSync('docs/backups.md', 'utf8');
const REPOSITORY = 's3://backups/prod';
const WITH_LOGINS = ['--auth-anonymous', 'no'];
const PATIENT = { requestTimeoutMs: 120_000, connectTimeoutMs: 120_000 };

/** The first command of the manual that contains `part`, with other values for its examples, as a shell script. */
function printed(part: string, values: Readonly<Record<string, string>> = {}): string {
  let line = MANUAL.split('\n').find((each) => each.startsWith('logdrive ') && each.includes(part));
  expect(line, part).toBeDefined();
  for (const [example, value] of Object.entries(values)) {
    expect(line).toContain(example);
    line = line!.replace(example, value);
  }
  return line!.replace('logdrive', `exec '${process.execPath}' '${LOGDRIVE}'`);
}

async function run(script: string, variables: Readonly<Record<string, string>>, cwd?: string): Promise<string> {
  const env = { ...process.env, LOGDRIVE_TIMEOUT: '2m', ...variables };
  return (await promisify(execFile)('sh', ['-c', script], { env, cwd })).stdout;
}

async function addUser(dataDir: string, ...words: readonly string[]): Promise<string> {
  const { stdout } = await logdriveOk(['user', 'add', ...words, '--data-dir', dataDir, '--timeout', '2m']);
  return /ld_[\w-]+/.exec(stdout.toString())![0];
}

test('the manual lists the metrics', () => {
  const reference = readFileSync('docs/backup-reference.md', 'utf8');
  for (const [name, help] of Object.entries(BACKUP_METRICS)) expect(reference).toContain(`| \`${name}\` | ${help} |`);
});

test('users and jobs return on an empty machine, as they were before a topic was deleted', async (context) => {
  skipWithout(context, 'weed');
  await using bucket = await startSeaweed();
  await using lost = await TestCluster.create({ nodes: 1, flags: WITH_LOGINS });
  const rootToken = await addUser(lost.nodes[0]!.dataDir, 'root', '--admin');
  const shopToken = await addUser(lost.nodes[0]!.dataDir, 'shop', '--worker', 'orders', '--producer', 'orders');
  const clientOf = ({ servers }: TestCluster, token: string): Promise<Client> =>
    connect(servers, { ...PATIENT, auth: { token } });
  await using root = await clientOf(lost, rootToken);
  await root.admin.createTopic({ name: 'orders' });
  await root.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, holdMs: 300_000 });

  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  const asRoot = { ...bucket.env, LOGDRIVE_SERVER: lost.servers, LOGDRIVE_TOKEN: rootToken };
  const script = printed('--every', { '--every 1m': '--every 500ms', '127.0.0.1:9438': address });
  const backup = spawn('sh', ['-c', script], {
    env: { ...process.env, ...asRoot },
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  const ended = once(backup, 'exit');
  context.onTestFinished(() => void backup.kill('SIGKILL'));
  const untilSaved = async (): Promise<void> => {
    const sinceMs = Date.now();
    const isSaved = async (): Promise<boolean> => {
      const metrics = await (await fetch(`http://${address}/metrics`)).text();
      return Number(/^logdrive_backup_recovery_point_timestamp_seconds (.*)/m.exec(metrics)![1]) * 1_000 > sinceMs;
    };
    await eventually(isSaved, { what: 'a recovery point', pollMs: 100 });
  };
  await untilSaved();

  const effects: string[] = [];
  const ship = async (job: Job<string, string>): Promise<void> => {
    await job.step('charge', () => effects.push(`charge ${job.value}`));
    await job.waitFor('approval');
    await job.step('send', () => effects.push(`send ${job.value}`));
  };
  const jobsIn = ({ admin }: Client) => listOf(admin.listJobs('orders', 'ship'));
  const untilWaiting = (client: Client, count: number): Promise<boolean> => {
    const isWaiting = async (): Promise<boolean> => {
      const jobs = await jobsIn(client);
      return jobs.length === count && jobs.every(({ state }) => state === 'postponed');
    };
    return eventually(isWaiting, { what: `${count} jobs that wait for an approval` });
  };
  await using shop = await clientOf(lost, shopToken);
  const worker = shop.topic('orders', utf8).queue('ship').work(ship);
  const ids: string[] = [];
  for (const value of ['a', 'b', 'c']) {
    ids.push((await shop.topic('orders', utf8).enqueue({ value })).id);
    await untilSaved();
  }
  await untilWaiting(root, 3);
  await shop.topic('orders').queue('ship').answer(ids[0]!, 'approval', true);
  await untilWaiting(root, 2);
  await worker.drain();
  await untilSaved();

  const beforeMistake = new Date().toISOString();
  await root.admin.deleteTopic('orders');
  await untilSaved();
  await lost.nodes[0]!.kill();
  backup.kill('SIGKILL');
  await ended;

  await using empty = await TestCluster.create({ nodes: 1, flags: WITH_LOGINS });
  const { dataDir } = empty.nodes[0]!;
  const list = await run(printed(`inspect ${REPOSITORY}`), bucket.env);
  expect(list).toContain('increment');
  const oldClusterId = /\b[0-9a-f]{32}\b/.exec(list)![0];
  const refused = await logdrive(['snapshot', 'save', REPOSITORY, '--keep', '1ms', '--data-dir', dataDir], bucket);
  expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining(`--take-over ${oldClusterId}`)]);
  const time = { '2026-12-01T08:00Z': beforeMistake };
  const local = { '/var/lib/logdrive': dataDir };
  expect(await run(printed('restore', { ...time, ...local }), bucket.env)).toContain('2 users');

  await using newRoot = await clientOf(empty, rootToken);
  await using newShop = await clientOf(empty, shopToken);
  await untilWaiting(newRoot, 2);
  const newWorker = newShop.topic('orders', utf8).queue('ship').work(ship);
  for (const id of ids.slice(1)) await newShop.topic('orders').queue('ship').answer(id, 'approval', true);
  await untilWaiting(newRoot, 0);
  await newWorker.drain();
  expect(effects.sort()).toEqual(['charge a', 'charge b', 'charge c', 'send a', 'send b', 'send c']);

  await run(printed('--take-over OLD', { OLD_CLUSTER_ID: oldClusterId, ...local }), bucket.env);
  expect(await run(printed('--at latest'), bucket.env)).toContain((await newRoot.admin.cluster()).clusterId);
  for (const { name } of await listOf(newRoot.admin.listTopics())) await newRoot.admin.deleteTopic(name);
  await run(printed('-t orders', time), { ...asRoot, LOGDRIVE_SERVER: empty.servers });
  await untilWaiting(newRoot, 2);
});

test('a backup goes to stdout, and fails if its reader leaves', async () => {
  await using source = await TestCluster.create({ isNear: true, nodes: 1 });
  await using target = await TestCluster.create({ isNear: true, nodes: 1 });
  const stdin = `${'x'.repeat(999)}\n`.repeat(3_000);
  await logdriveOk(['produce', 'orders', '--create', '-s', source.servers], { stdin });
  await run(printed('save -'), { LOGDRIVE_SERVER: source.servers }, source.dir);
  expect(await run(printed('inspect piped'), {}, source.dir)).toContain('3,000 records');
  await run(printed('restore piped'), { LOGDRIVE_SERVER: target.servers }, source.dir);
  const restored = await logdriveOk(['consume', 'orders', '-o', 'earliest', '-e', '-s', target.servers]);
  expect(restored.stdout.toString() === stdin).toBe(true);

  const saving = new Running(['snapshot', 'save', '-', '-s', source.servers, '--timeout', '2m']);
  saving.process.stdout.destroy();
  expect(await saving.finished()).toMatchObject({ code: 1, stderr: expect.stringContaining('stdout was closed') });
});

test('two commands that share a folder are killed and stopped, and every recovery point restores', async () => {
  await using source = await TestCluster.create({ isNear: true, nodes: 1 });
  await using target = await TestCluster.create({ isNear: true, nodes: 1 });
  const folder = join(source.dir, 'backups/prod/');
  await using client = await connect(source.servers, PATIENT);
  await client.admin.createTopic({ name: 'orders' });
  let count = 0;
  for (const signal of ['SIGKILL', 'SIGKILL', 'SIGTERM'] as const) {
    const words = ['snapshot', 'save', folder, '--every', '5ms', '-s', source.servers, '--timeout', '2m'];
    const writers = [new Running(words), new Running(words)];
    try {
      const haveSaved = async (): Promise<boolean> => {
        await client.topic('orders', utf8).append({ value: String(count++) });
        return writers.every(({ stdout }) => stdout.includes('recovery point'));
      };
      await eventually(haveSaved, { what: 'a recovery point of each writer' });
    } finally {
      for (const { process } of writers) process.kill(signal);
    }
    for (const writer of writers) expect((await writer.finished()).code).toBe(signal === 'SIGTERM' ? 0 : null);
  }
  await writeFile(join(folder, 'notes.txt'), 'mine');
  await logdriveOk(['snapshot', 'save', folder, '-s', source.servers]);
  const rows: PointRow[] = JSON.parse(
    (await logdriveOk(['snapshot', 'inspect', folder, '--output', 'json'])).stdout.toString(),
  );
  // After about 30 recovery points, the writers also save bases. repository-bases.test.ts checks their removal.
  const withoutBases = (await readdir(folder)).filter((name) => !name.includes('.base'));
  expect(withoutBases).toHaveLength(2 * rows.length + 1);
  expect((await stat(join(folder, rows[0]!.file!))).mode & 0o077).toBe(0);
  const lastOfChains = rows.filter((_, at) => rows[at + 1]?.kind !== 'increment');
  for (const { endedAtMs } of lastOfChains)
    await logdriveOk(['snapshot', 'inspect', folder, '--at', String(endedAtMs)]);
  await logdriveOk(['snapshot', 'restore', folder, '-s', target.servers]);
  const restored = await logdriveOk(['consume', 'orders', '-o', 'earliest', '-e', '-s', target.servers]);
  expect(restored.stdout.toString()).toBe(Array.from({ length: count }, (_, at) => `${at}\n`).join(''));
});

test.each([
  ['save file --every 1m', '--every needs a repository'],
  ['save - --resume', '--resume needs a file'],
  ['save none/ --resume', '--resume needs a file'],
  ['save none/ --without-majority', '--without-majority needs a file'],
  ['save none/ --metrics 127.0.0.1:1', '--metrics needs --every'],
  ['save none/ --keep 14', '--keep must be a duration'],
  ['restore file --at latest', '--at needs a repository'],
  ['restore -', 'cannot come from stdin'],
  ['inspect -', 'cannot come from stdin'],
  ['inspect none/', 'there is no repository at none/'],
])('snapshot %s is refused', async (words, message) => {
  const { code, stderr } = await logdrive(['snapshot', ...words.split(' ')]);
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});
