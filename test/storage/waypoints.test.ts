/** Lookups by offset that begin at a position remembered from an earlier lookup. */
import { expect, test } from 'vitest';
import type { Log, LogEntry } from '../../storage/index.ts';
import { WAYPOINT_EVERY_BYTES } from '../../storage/log/waypoints.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { nextEntries, openLog } from '../support/storage-fixture.ts';

async function append(log: Log, count: number, payloadBytes: number, term: number): Promise<LogEntry[]> {
  const specs = Array.from({ length: count }, () => ({ payloadBytes, term, records: 2 }));
  const entries = nextEntries(log, specs);
  log.append(entries);
  await log.flush();
  return entries;
}

/** Reads backwards, so that no read continues another one. */
async function expectFound(log: Log, entries: readonly LogEntry[]): Promise<void> {
  for (const { header } of entries.toReversed()) {
    expect((await log.readFrom(header.baseOffset + 1, 1))[0]!.header).toEqual(header);
  }
}

test('lookups find their entries while the log grows, and after it was truncated and written differently', async () => {
  const { log } = await openLog(new ModelDisk());
  const first = await append(log, 30, 500, 1);
  await expectFound(log, first);
  await expectFound(log, [...first, ...(await append(log, 30, 500, 1))]);
  log.truncateSuffix(11);
  await expectFound(log, [...first.slice(0, 10), ...(await append(log, 60, 200, 2))]);
  expect(log.damage).toEqual([]);
});

test('a damaged header at a waypoint fails only the lookup of its own entry', async () => {
  const disk = new ModelDisk();
  const { log } = await openLog(disk);
  const entries: LogEntry[] = [];
  // Each entry gets its own frame, since a damaged header hides the rest of a frame.
  for (let count = 0; count < 30; count += 1) entries.push(...(await append(log, 1, 500, 1)));
  await expectFound(log, entries);
  const [segment] = disk.files().filter((path) => path.endsWith('.segment'));
  const positions = entries.map(({ headerBytes }) => Buffer.from(disk.peek(segment!)).indexOf(headerBytes));
  const waypoint = positions.findIndex((position) => position >= positions[0]! + WAYPOINT_EVERY_BYTES);
  const [damaged] = entries.splice(waypoint, 1);
  disk.damage(segment!, (bytes) => {
    const changed = bytes.slice();
    changed[positions[waypoint]! + 20]! ^= 1;
    return changed;
  });
  await expectFound(log, entries);
  await expect(log.readFrom(damaged!.header.baseOffset, 1)).rejects.toMatchObject({
    code: 'CORRUPT',
    index: waypoint + 1,
  });
});
