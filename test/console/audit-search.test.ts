/** The search of the audit log over many windows, on a model of the topic. */
import { expect, test } from 'vitest';
import type { Client } from '../../src/client/browser.ts';
import { type AuditFilter, type AuditResult, AuditSearch } from '../../src/console/audit-search.ts';

const MINUTE_MS = 60_000;
const EARLIEST = 500;
const { signal } = new AbortController();

/** A log with one event a minute. Every thousandth event is of the user `rare`. */
function searchOf(filter: Partial<AuditFilter>) {
  const log = { tail: 10_000, read: 0 };
  type Range = { from: { offset?: number; timestamp?: number }; to?: { offset: number }; maxRecords?: number };
  const read = async ({ from, to, maxRecords = 700 }: Range) => {
    const first = from.offset ?? Math.min(log.tail, Math.max(EARLIEST, Math.ceil(from.timestamp! / MINUTE_MS)));
    const nextOffset = Math.min(first + maxRecords, to?.offset ?? log.tail);
    const records = Array.from({ length: nextOffset - first }, (_, at) => first + at).map((offset) => ({
      offset,
      value: { time: new Date(offset * MINUTE_MS).toISOString(), user: offset % 1_000 === 0 ? 'rare' : 'other' },
    }));
    log.read += records.length;
    return { records, nextOffset, tail: log.tail };
  };
  const describeTopic = async () => ({ partitions: [{ state: 'ok', earliest: EARLIEST, tail: log.tail }] });
  const client = { admin: { describeTopic }, topic: () => ({ read }) } as unknown as Client;
  const all = { user: '', text: '', fromMs: Number.NEGATIVE_INFINITY, untilMs: Number.POSITIVE_INFINITY };
  const search = new AuditSearch(client, { ...all, ...filter });
  const finish = async (): Promise<AuditResult> => {
    const result = (await search.step(signal))!;
    return result.isSearching ? await finish() : result;
  };
  return { log, search, finish };
}

test('a search reads each event once, and then only new events', async () => {
  const { log, finish } = searchOf({ user: 'rare' });
  await finish();
  log.tail += 10;
  const { events, unsearched } = await finish();
  expect(events.map(({ offset }) => offset / 1_000)).toEqual([10, 9, 8, 7, 6, 5, 4, 3, 2, 1]);
  expect([unsearched, log.read]).toEqual([0, log.tail - EARLIEST]);
});

test('a search stops when it has enough events, counts the rest, and continues on request', async () => {
  const { search, finish } = searchOf({});
  expect(await finish()).toMatchObject({ events: { length: 2_000 }, unsearched: 7_500 });
  search.extend();
  expect(await finish()).toMatchObject({ events: { length: 4_000 }, unsearched: 5_500 });
});

test('a time range is read with a margin of an hour', async () => {
  const { log, finish } = searchOf({ fromMs: 3_000 * MINUTE_MS, untilMs: 3_003 * MINUTE_MS });
  const { events, unsearched } = await finish();
  expect([events.map(({ offset }) => offset), unsearched]).toEqual([[3_002, 3_001, 3_000], 0]);
  expect(log.read).toBe(60 + 3 + 60 + 2);
});
