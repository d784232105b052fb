/** Interrupts benches with signals, and checks that no processes and files remain. */
import { mkdtemp, readdir, readFile, readlink, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { inDir, type Running, startBench } from './runner.ts';

let dir = '';
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'logdrive-test-'));
});
afterEach(async () => {
  await rm(dir, { recursive: true });
});

/** Processes with `dir` in their command line or working directory, except this one. */
async function processesAt(dir: string): Promise<string[]> {
  const found: string[] = [];
  for (const pid of await readdir('/proc')) {
    if (!/^\d+$/.test(pid) || pid === String(process.pid)) continue;
    // The file is empty for a process that is exiting, and does not exist afterward.
    const args = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    const workDir = await readlink(`/proc/${pid}/cwd`).catch(() => '');
    if (args !== '' && (args.includes(dir) || workDir.startsWith(dir)))
      found.push(`${pid}: ${args.replaceAll('\0', ' ')}`);
  }
  return found;
}

interface Moment {
  readonly when: string;
  readonly args: readonly string[];
  isThere(output: string): boolean | Promise<boolean>;
}

const LATENCY = ['latency', '--seconds', '600'];
const DISK: Moment = {
  when: 'during the measurement of the disk',
  args: LATENCY,
  isThere: async () => (await readdir(dir)).length > 0,
};
const NODES: Moment = {
  when: 'during the start of the nodes',
  args: LATENCY,
  isThere: (output) => output.includes('nodes run with pids'),
};
const PIPE: Moment = {
  when: 'while limit-pipe is running',
  args: ['produce', '--records', '1000'],
  isThere: (output) => output.includes('warm-up'),
};

async function startUntil({ when, args, isThere }: Moment): Promise<Running> {
  const running = startBench([...args, ...inDir(dir)]);
  await eventually(() => isThere(running.output()), { what: `the moment ${when}`, timeoutMs: 60_000, pollMs: 2 });
  return running;
}

describe('an interrupted bench', () => {
  test.each([
    { ...DISK, signal: 'SIGHUP' },
    { ...NODES, signal: 'SIGTERM' },
    { ...PIPE, signal: 'SIGINT' },
  ] as const)('by $signal, $when, removes its directory and ends its processes', async ({ signal, ...moment }) => {
    const running = await startUntil(moment);
    running.child.kill(signal);
    const { code, stderr } = await running.ended;
    expect({ code, stderr }).toMatchObject({ code: 130, stderr: expect.stringContaining(`interrupted by ${signal}`) });
    expect(await processesAt(dir)).toEqual([]);
    expect(await readdir(dir)).toEqual([]);
  });

  test('completes its cleanup if it is interrupted repeatedly', async () => {
    const running = await startUntil(NODES);
    const signalling = setInterval(() => running.child.kill('SIGTERM'), 1);
    await running.ended;
    clearInterval(signalling);
    expect(await processesAt(dir)).toEqual([]);
    expect(await readdir(dir)).toEqual([]);
  });

  test('cleans up if the reader of its output is interrupted as well', async () => {
    const running = await startUntil(NODES);
    // As with `npm run bench -- latency 2>&1 | tee log` and Ctrl-C.
    running.child.stderr!.destroy();
    running.child.kill('SIGINT');
    await running.ended;
    expect(await processesAt(dir)).toEqual([]);
    expect(await readdir(dir)).toEqual([]);
  });

  test('cleans up if it is interrupted at the start', async () => {
    const running = startBench([...NODES.args, ...inDir(dir)]);
    running.child.kill('SIGTERM');
    expect(await running.ended).toMatchObject({ signal: 'SIGTERM' });
    expect(await readdir(dir)).toEqual([]);
  });
});
