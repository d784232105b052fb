/** A list of one topic's delayed records does not read those of other topics again. */
import { expect, test, vi } from 'vitest';
import { START } from '../../../src/features/later/bucket-windows.ts';
import { LaterLogs } from './support/later-logs.ts';

const MINUTE_MS = 60_000;
const MINUTES = 20;

async function settled<T>({ time }: LaterLogs, work: Promise<T>): Promise<T> {
  await time.advance(500);
  return await work;
}

/** @returns the number of listed batches, and that of the reads that the list has needed. */
async function list(logs: LaterLogs, target: number): Promise<{ listed: number; reads: number }> {
  const read = vi.spyOn(logs.log.reads, 'read');
  const { listed } = await settled(logs, logs.leader.list([target], START, { max: 100, bytesMax: Infinity }));
  const reads = read.mock.calls.length;
  read.mockRestore();
  return { listed: listed.length, reads };
}

async function delay(logs: LaterLogs, target: number, minute: number): Promise<void> {
  const accepted = logs.accept(target, 'later', (60 + minute) * MINUTE_MS + MINUTE_MS / 2 - (logs.nowMs % MINUTE_MS));
  expect(await settled(logs, accepted)).toBeDefined();
}

test('after the first list, another reads only its own minutes and the new records of the others', async () => {
  const logs = new LaterLogs();
  for (let minute = 0; minute < MINUTES; minute++) await delay(logs, 1, minute);
  expect(await list(logs, 2)).toEqual({ listed: 0, reads: MINUTES });
  expect(await list(logs, 2)).toEqual({ listed: 0, reads: 0 });

  await delay(logs, 1, 3);
  expect(await list(logs, 2)).toEqual({ listed: 0, reads: 1 });
  expect(await list(logs, 2)).toEqual({ listed: 0, reads: 0 });

  await delay(logs, 2, 3);
  await delay(logs, 2, MINUTES);
  expect((await list(logs, 2)).listed).toBe(2);
  expect((await list(logs, 1)).listed).toBe(MINUTES + 1);
  logs.elect();
  expect((await list(logs, 2)).listed).toBe(2);
});
