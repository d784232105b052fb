/**
 * Readers whose next records were trimmed while they paused: they get TRIMMED with the earliest offset, and do not skip
 * silently.
 */
// @module-tag slow
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Client, connect, LogError, type LogRecord, type Subscription } from '../../src/client/index.ts';
import { within } from '../support/eventually.ts';
import { LiveCluster } from './support/live-cluster.ts';

const RECORDS = 120;
const RECORD_BYTES = 50_000;
const TRIM_BEFORE = 110;

let cluster: LiveCluster;
let remote: Client;

beforeAll(async () => {
  cluster = await LiveCluster.start({ nodes: ['n1', 'n2', 'n3'], storage: 'memory' });
  remote = await connect(cluster.urls);
});

afterAll(async () => {
  await remote.close();
  await cluster.stop();
});

async function filled(name: string): Promise<void> {
  await remote.admin.createTopic({ name });
  const topic = remote.topic(name);
  for (let i = 0; i < RECORDS; i += 10) {
    await topic.appendBatch(Array.from({ length: 10 }, () => ({ value: new Uint8Array(RECORD_BYTES) })));
  }
}

/** Waits for all replicas, because a follower serves the old records until it has applied the trim. */
async function trim(name: string): Promise<void> {
  await remote.admin.trim(name, TRIM_BEFORE);
  await cluster.applied(name, RECORDS, TRIM_BEFORE);
}

/** Offsets up to the failure that ended the iterator. */
async function readOn(
  records: AsyncIterator<LogRecord<Uint8Array>>,
): Promise<{ readonly offsets: number[]; readonly error: unknown }> {
  const offsets: number[] = [];
  for (;;) {
    try {
      const { value } = await within(records.next(), { what: 'the next record or a failure', timeoutMs: 10_000 });
      offsets.push(value.offset);
    } catch (error) {
      return { offsets, error };
    }
  }
}

function expectTold(from: number, { offsets, error }: Awaited<ReturnType<typeof readOn>>): void {
  // Records received before the trim may still be delivered, in order; others are not skipped.
  expect(offsets).toEqual(offsets.map((_, at) => from + at));
  expect(from + offsets.length).toBeLessThan(TRIM_BEFORE);
  expect(LogError.is(error) && [error.code, error.outcome, error.details.earliest, error.details.tail]).toEqual([
    'TRIMMED',
    'none',
    TRIM_BEFORE,
    RECORDS,
  ]);
}

describe.each([
  ['over a WebSocket', () => remote],
  ['in the process of a broker', () => cluster.node('n2').client()],
])('a reader %s', (how, client) => {
  async function startedReader(name: string): Promise<{
    readonly subscription: Subscription<Uint8Array>;
    readonly records: AsyncIterator<LogRecord<Uint8Array>>;
  }> {
    await filled(name);
    const subscription = client()
      .topic(name)
      .subscribe({ maxBufferedBytes: 4 * RECORD_BYTES });
    const records = subscription[Symbol.asyncIterator]();
    expect((await records.next()).value.offset).toBe(0);
    return { subscription, records };
  }

  test('gets TRIMMED if its records were trimmed while it was paused', async () => {
    const name = `paused-${how.length}`;
    const { subscription, records } = await startedReader(name);
    subscription.pause();
    await trim(name);
    subscription.resume();
    expectTold(1, await readOn(records));
    await subscription.close();
  });

  test('gets its buffered records first, and then TRIMMED', async () => {
    const name = `slow-${how.length}`;
    const { subscription, records } = await startedReader(name);
    await trim(name);
    expectTold(1, await readOn(records));
    subscription.seek({ offset: TRIM_BEFORE });
    const { value } = await subscription[Symbol.asyncIterator]().next();
    expect(value.offset).toBe(TRIM_BEFORE);
    await subscription.close();
  });
});

describe('a reader over HTTP', () => {
  test('gets TRIMMED on every node, and continues at earliest', async () => {
    await filled('http');
    await trim('http');
    for (const id of cluster.ids) {
      const read = (offset: number): Promise<Response> =>
        fetch(`${cluster.httpUrl(id)}/v1/topics/http/records?partition=0&offset=${offset}&limit=1&waitMs=0`);
      const response = await read(TRIM_BEFORE - 1);
      const refused = { status: response.status, ...((await response.json()) as object) };
      expect(refused).toMatchObject({ status: 410, code: 'TRIMMED', outcome: 'none', earliest: TRIM_BEFORE });
      const { records } = (await (await read(TRIM_BEFORE)).json()) as { records: { offset: number }[] };
      expect(records[0]!.offset).toBe(TRIM_BEFORE);
    }
  });
});
