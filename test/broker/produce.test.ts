/** The append operation in isolation: what it passes to the partition, when, and who owns the bytes. */
import { expect, test } from 'vitest';
import type { TimerHandle } from '../../src/base/env.ts';
import type { AppendRequest, Caller } from '../../src/broker/api.ts';
import { Admission } from '../../src/broker/appends/admission.ts';
import { Produce, type ProduceParts } from '../../src/broker/appends/produce.ts';
import type { AppendOutcome } from '../../src/partition/index.ts';
import { FEATURE_LEVEL, LogError } from '../../src/protocol/index.ts';
import { batchOf } from './support/sim-cluster.ts';

const APPENDED: AppendOutcome = {
  kind: 'appended',
  baseOffset: 7,
  index: 3,
  term: 2,
  appendTimeMs: 1,
  isDuplicate: false,
};

const CALLER: Caller = { name: 'c', address: '', protocol: 'in-process', inflightBytes: 0 };

/** The default request of these tests. */
const APPEND = {
  topic: { name: 't' },
  partition: 0,
  batch: batchOf(['a']),
  producer: undefined,
  redirect: false,
} satisfies AppendRequest;

/**
 * A Produce on the leader of the only partition, with scripted responses. Timers other than deadlines fire immediately.
 */
function produceOn(
  outcomes: AppendOutcome[],
  routes: Partial<ProduceParts['routes']> = {},
  peers: Partial<ProduceParts['peers']> = {},
): { produce: Produce; batches: Uint8Array[] } {
  const batches: Uint8Array[] = [];
  const partition = {
    term: 1,
    append: (batch: Uint8Array) => {
      batches.push(batch);
      return Promise.resolve(outcomes.shift() as AppendOutcome);
    },
  };
  const timers = {
    after: (delayMs: number, fn: () => void): TimerHandle => {
      if (delayMs < 1_000) queueMicrotask(fn);
      return { cancel: () => {} };
    },
  };
  const route = {
    topic: { id: 1, name: 't', partitions: [] },
    partition: { groupId: 9, partition: 0, replicas: ['n1'] },
  };
  const parts = {
    nodeId: 'n1',
    batchBytesMax: 4_000_000,
    env: { clock: { monotonicMs: () => 0 }, timers },
    host: { get: () => partition, catalog: { level: FEATURE_LEVEL } },
    lag: { appliedIndex: 1, knownIndex: 1, isCurrent: true },
    routes: {
      partition: () => route,
      leader: () => 'n1',
      waitForLeader: () => Promise.resolve(),
      expectNotStopped: () => undefined,
      ...routes,
    },
    admission: new Admission(),
    shedding: { expect: () => undefined },
    scheduler: { onAppend: () => undefined, onAnswered: () => undefined },
    peers,
  };
  return { produce: new Produce(parts as unknown as ProduceParts), batches };
}

test('a batch that may already be in the log is retried as a copy, even if it is a Buffer', async () => {
  const { produce, batches } = produceOn([{ kind: 'unknown' } as AppendOutcome, APPENDED]);
  const batch = Buffer.from(batchOf(['a']));
  const result = await produce.append(
    { ...APPEND, batch, producer: { id: 'ab'.repeat(16), epoch: 0, sequence: 0 } },
    CALLER,
  );
  expect(result.baseOffset).toBe(7);
  expect(batches).toHaveLength(2);
  expect(Buffer.compare(batches[0]!, batches[1]!)).toBe(0);
  // The partition writes offsets into the batch, and the first copy may still be in flight to the disk or a peer.
  expect(batches[1]!.buffer).not.toBe(batches[0]!.buffer);
});

test('a batch that a peer refused is appended locally as a copy, so the sent frame stays unchanged', async () => {
  const leaders = ['n2', 'n1'];
  const sent: Uint8Array[] = [];
  const { produce, batches } = produceOn(
    [APPENDED],
    { leader: () => (leaders.length > 1 ? leaders.shift() : leaders[0]) },
    {
      call: (_to, _method, body) => {
        sent.push(body.at(-1)!);
        return Promise.reject(new LogError('NOT_LEADER'));
      },
    },
  );
  const result = await produce.append(APPEND, CALLER);
  expect(result.baseOffset).toBe(7);
  expect(sent).toHaveLength(1);
  expect(batches).toHaveLength(1);
  expect(Buffer.compare(sent[0]!, batches[0]!)).toBe(0);
  expect(batches[0]!.buffer).not.toBe(sent[0]!.buffer);
});

test('a sequence gap is reported with the expected and the actual number', async () => {
  const { produce } = produceOn([{ kind: 'gap', expected: 4 } as AppendOutcome]);
  const append = produce.append({ ...APPEND, producer: { id: 'ab'.repeat(16), epoch: 0, sequence: 6 } }, CALLER);
  await expect(append).rejects.toMatchObject({ code: 'SEQUENCE_GAP', details: { expected: 4, received: 6 } });
});

test('an append whose topic is deleted fails immediately with an unknown outcome', async () => {
  let asked = 0;
  const route = {
    topic: { id: 1, name: 't', partitions: [] },
    partition: { groupId: 9, partition: 0, replicas: ['n1'] },
  };
  // It is called once to resolve the request, and then before each attempt.
  const partition = (): never => {
    if (++asked <= 2) return route as never;
    throw new LogError('TOPIC_NOT_FOUND', 'The topic with id 1 was deleted.');
  };
  const { produce, batches } = produceOn([{ kind: 'unknown' } as AppendOutcome], { partition });
  const append = produce.append({ ...APPEND, producer: { id: 'ab'.repeat(16), epoch: 0, sequence: 0 } }, CALLER);
  await expect(append).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND', outcome: 'unknown' });
  expect(batches).toHaveLength(1);
});

test('an append is not sent after its timeout, even if the clock is still before the deadline', async () => {
  let lead = (): void => undefined;
  const waitForLeader = (): Promise<void> => new Promise((resolve) => (lead = resolve));
  const leaders: (string | undefined)[] = [undefined, 'n1'];
  const { produce, batches } = produceOn([APPENDED], {
    leader: () => (leaders.length > 1 ? leaders.shift() : leaders[0]),
    waitForLeader,
    withoutLeader: () => new LogError('NO_LEADER'),
  } as Partial<ProduceParts['routes']>);
  const append = produce.append(
    {
      ...APPEND,
      // Its timer fires at once, and the clock stands still.
      timeoutMs: 100,
    },
    CALLER,
  );
  await expect(append).rejects.toMatchObject({ code: 'NO_LEADER', outcome: 'none' });
  lead();
  await new Promise((resolve) => setImmediate(resolve));
  expect(batches).toHaveLength(0);
});
