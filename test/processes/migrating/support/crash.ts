/** Kills a real worker process in the middle of a job. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect } from 'vitest';
import { within } from '../../../support/eventually.ts';

const PROGRAM = 'test/processes/migrating/support/crashing-worker.mjs';

export async function crashWorker(system: 'bullmq' | 'logdrive', address: string, queue: string): Promise<void> {
  const child = spawn(process.execPath, [PROGRAM, system, address, queue], { stdio: ['ignore', 'pipe', 'inherit'] });
  const exited = once(child, 'exit');
  try {
    await within(Promise.race([once(child.stdout, 'data'), exited]), { what: `the job of a worker of ${system}` });
  } finally {
    child.kill('SIGKILL');
  }
  expect(await exited).toEqual([null, 'SIGKILL']);
}
