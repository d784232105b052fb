/** Appends that are forwarded to a leader: which are retried, and which result the client gets. */
import { describe, expect, test } from 'vitest';
import type { Caller } from '../../src/broker/api.ts';
import { Admission } from '../../src/broker/appends/admission.ts';
import { Produce, type ProduceParts } from '../../src/broker/appends/produce.ts';
import { type AnswerOf, decodeHead, encodeCall } from '../../src/cluster/index.ts';
import type { AppendOutcome } from '../../src/partition/index.ts';
import { crc32cPortable, FEATURE_LEVEL, LogError, verifyBatch } from '../../src/protocol/index.ts';
import { batchOf } from './support/sim-cluster.ts';
import { SimTime } from './support/sim-env.ts';

const TUPLE = { id: 'ab'.repeat(16), epoch: 0, sequence: 0 };
const ANSWER: AnswerOf<'append'> = { baseOffset: 7, appendTimeMs: 1, term: 2, isDuplicate: false };
const CUT = new LogError('CONNECTION');
const DOWN = new LogError('CONNECTION', 'down', { outcome: 'none' });
const DEPOSED = new LogError('NOT_LEADER', 'deposed', { outcome: 'unknown' });

type Reply = LogError | AnswerOf<'append'> | 'silence';

interface Bench {
  readonly produce: Produce;
  readonly time: SimTime;
  readonly sent: { readonly to: string; readonly batch: Uint8Array }[];
  leader: string | undefined;
}

function bench(replies: Reply[], here: AppendOutcome[] = []): Bench {
  const time = new SimTime();
  const route = {
    topic: { id: 1, name: 't', partitions: [] },
    partition: { groupId: 9, partition: 0, replicas: ['n1', 'n2'] },
  };
  const made: Bench = {
    time,
    sent: [],
    leader: 'n2',
    produce: new Produce({
      nodeId: 'n1',
      batchBytesMax: 1_000,
      lag: { appliedIndex: 1, knownIndex: 1, isCurrent: true },
      env: {
        clock: { monotonicMs: () => time.nowMs },
        timers: { after: (ms: number, fn: () => void) => time.add(ms, undefined, fn) },
      },
      host: {
        get: () => ({ role: 'leader', term: 1, append: () => Promise.resolve(here.shift()!) }),
        catalog: { level: FEATURE_LEVEL, topicOfGroup: () => undefined },
      },
      shedding: { expect: () => undefined },
      scheduler: { onAppend: () => undefined, onAnswered: () => undefined },
      peers: {
        call: (to: string, _method: string, body: readonly Uint8Array[]) => {
          made.sent.push({ to, batch: decodeHead(Buffer.concat(body)).bytes });
          const reply = replies.shift() ?? 'silence';
          if (reply === 'silence') return new Promise(() => undefined);
          return reply instanceof LogError ? Promise.reject(reply) : Promise.resolve(Buffer.concat(encodeCall(reply)));
        },
      },
      routes: {
        expectNotStopped: () => undefined,
        partition: () => route,
        leader: () => made.leader,
        clientUrl: (id: string) => `ws://${id}`,
        waitForLeader: async (_groupId: number, waitMs: number) => {
          if (made.leader === undefined) await new Promise<void>((resolve) => time.add(waitMs, undefined, resolve));
        },
        unlessLedByOther: (_groupId: number, _leader: string, asked: Promise<unknown>) => asked,
        withoutLeader: () => new LogError('NO_LEADER'),
      },
      admission: new Admission(),
    } as unknown as ProduceParts),
  };
  return made;
}

interface Sent {
  readonly producer?: typeof TUPLE;
  readonly redirect?: boolean;
  readonly timeoutMs?: number;
  readonly batch?: Uint8Array;
}

async function append(made: Bench, options: Sent = {}): Promise<unknown> {
  const { producer, redirect = false, timeoutMs, batch = batchOf(['a']) } = options;
  const caller: Caller = { name: 'c', address: '', protocol: 'in-process', inflightBytes: 0 };
  const request = { topic: { name: 't' }, partition: 0, batch, producer, redirect };
  let result: unknown = 'waiting';
  made.produce.append(timeoutMs === undefined ? request : { ...request, timeoutMs }, caller).then(
    (value) => {
      result = value;
    },
    (error: unknown) => {
      result = LogError.is(error) ? `${error.code} ${error.outcome}` : error;
    },
  );
  await made.time.advance(11_000);
  expect(caller.inflightBytes).toBe(0);
  return result;
}

describe('an append without a producer tuple', () => {
  test.each([
    ['the link broke', CUT, 'CONNECTION unknown'],
    ['the leader was deposed', DEPOSED, 'NOT_LEADER unknown'],
    ['the leader was silent', 'silence', 'TIMEOUT unknown'],
    ['the leader had no time left', new LogError('TIMEOUT'), 'TIMEOUT unknown'],
  ] as const)('is sent once when %s: it may be in the log', async (_, reply, told) => {
    const made = bench([reply, ANSWER]);
    expect(await append(made)).toBe(told);
    expect(made.sent).toHaveLength(1);
  });

  test.each([
    ['was never sent', DOWN],
    ['was refused by a node that does not lead', new LogError('NOT_LEADER')],
  ] as const)('that %s is sent again', async (_, reply) => {
    const made = bench([reply, ANSWER]);
    expect(await append(made)).toMatchObject({ baseOffset: 7 });
    expect(made.sent).toHaveLength(2);
  });
});

describe('an append with a producer tuple', () => {
  test('is resent unchanged until its outcome is known', async () => {
    const made = bench([CUT, DEPOSED, DOWN, ANSWER]);
    expect(await append(made, { producer: TUPLE })).toMatchObject({ baseOffset: 7, recordCount: 1 });
    expect(made.sent).toHaveLength(4);
    for (const { batch } of made.sent) {
      expect(Buffer.compare(batch, made.sent[0]!.batch)).toBe(0);
      expect(verifyBatch(batch, crc32cPortable).recordCount).toBe(1);
    }
  });

  test.each([
    ['a gap', new LogError('SEQUENCE_GAP'), 'SEQUENCE_GAP unknown'],
    ['a full disk', new LogError('STORAGE_FULL'), 'STORAGE_FULL unknown'],
    ['too much in flight', new LogError('OVERLOADED'), 'OVERLOADED unknown'],
  ])('that fails with %s after an unanswered attempt has an unknown outcome', async (_, reply, told) => {
    expect(await append(bench([CUT, reply]), { producer: TUPLE })).toBe(told);
  });

  test('that fails with a sequence gap at the first attempt had no effect', async () => {
    expect(await append(bench([new LogError('SEQUENCE_GAP')]), { producer: TUPLE })).toBe('SEQUENCE_GAP none');
    const made = bench([DOWN, new LogError('SEQUENCE_GAP')]);
    expect(await append(made, { producer: TUPLE })).toBe('SEQUENCE_GAP none');
  });

  test('continues locally with a copy of the batch when this node becomes leader', async () => {
    const outcome = { ...ANSWER, kind: 'appended', index: 3 } as const;
    const made = bench([CUT], [outcome]);
    const appending = append(made, { producer: TUPLE });
    made.leader = 'n1';
    expect(await appending).toMatchObject({ baseOffset: 7 });
    expect(made.sent).toHaveLength(1);
  });
});

describe('a client that follows leaders by itself', () => {
  test('is redirected to the leader, and nothing is forwarded', async () => {
    const made = bench([ANSWER]);
    expect(await append(made, { redirect: true })).toBe('NOT_LEADER none');
    expect(made.sent).toEqual([]);
  });
});

describe('without a leader', () => {
  test('an append fails by its deadline without any effect', async () => {
    const made = bench([]);
    made.leader = undefined;
    expect(await append(made, { timeoutMs: 300 })).toBe('NO_LEADER none');
  });

  test('an append waits, and succeeds after a late election', async () => {
    const made = bench([ANSWER]);
    made.leader = undefined;
    made.time.add(500, undefined, () => {
      made.leader = 'n2';
    });
    expect(await append(made)).toMatchObject({ baseOffset: 7 });
  });
});

describe('a malformed batch', () => {
  test.each([
    ['too large', batchOf(['x'.repeat(2_000)]), 'TOO_LARGE none'],
    ['damaged', batchOf(['a']).map((byte, at) => (at === 66 ? byte ^ 1 : byte)), 'CRC none'],
    ['cut short', batchOf(['a']).subarray(0, 50), 'INVALID none'],
  ])('is refused before anything is sent: %s', async (_, batch, told) => {
    const made = bench([ANSWER]);
    expect(await append(made, { batch: new Uint8Array(batch) })).toBe(told);
    expect(made.sent).toEqual([]);
  });
});

describe('a forwarded append', () => {
  test('is handled only by a leader, and never forwarded again', async () => {
    const made = bench([ANSWER], [{ kind: 'not-leader' }]);
    await expect(made.produce.onForwarded({ groupId: 9 }, batchOf(['a']))).rejects.toMatchObject({
      code: 'NOT_LEADER',
      outcome: 'none',
    });
    expect(made.sent).toEqual([]);
  });

  test('is validated again at every hop', async () => {
    const batch = batchOf(['a']);
    batch[66]! ^= 1;
    await expect(bench([]).produce.onForwarded({ groupId: 9 }, batch)).rejects.toMatchObject({ code: 'CRC' });
  });
});
