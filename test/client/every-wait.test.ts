/**
 * No promise or iterator of the client waits forever. Only subscriptions retry as long as they are open, and report why
 * they wait.
 */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import type { Producer } from '../../src/client/producer/producer.ts';
import { utf8 } from '../../src/client/records/codec.ts';
import type { Topic } from '../../src/client/topic/topic.ts';
import { fill, outcomeOf, type Scene, scene } from './support/setup.ts';

type Call = (topic: Topic<string, string>, it: Scene) => Promise<unknown>;

function next(source: AsyncIterable<unknown>): Promise<unknown> {
  return source[Symbol.asyncIterator]().next();
}

function withRecord(topic: Topic<string, string>): Producer<string, string> {
  const producer = topic.producer({ maxBufferedBytes: 1024 });
  producer.enqueue({ value: 'x'.repeat(1500) });
  return producer;
}

/** They end with their client, and not because nodes are unavailable. */
const SUBSCRIPTIONS: Readonly<Record<string, Call>> = {
  'a subscription': (topic) => next(topic.subscribe({ from: 'latest' })),
  'a subscription to an offset': (topic) => next(topic.subscribe({ from: { offset: 3 }, to: { offset: 9 } })),
  'batches()': (topic) => next(topic.subscribe({ from: { offset: 3 } }).batches()),
  readable: (topic) => topic.subscribe({ from: 'latest' }).readable.getReader().read(),
  'caughtUp()': (topic) => topic.subscribe().caughtUp(),
};

const CALLS: Readonly<Record<string, Call>> = {
  'append()': (topic) => topic.append({ value: 'x' }),
  'read()': (topic) => topic.read({ from: { offset: 3 } }),
  'tail()': (topic) => topic.tail(),
  'batchAppender()': (topic) => topic.batchAppender(0),
  'send()': (topic) => topic.producer().send({ value: 'x' }),
  'flush()': (topic) => withRecord(topic).flush(),
  'drained()': (topic) => withRecord(topic).drained(),
  'close() of a producer': (topic) => withRecord(topic).close(),
  'ensureTopic()': (_, { client }) => client.admin.ensureTopic({ name: 'new' }),
  'deleteTopic()': (_, { client }) => client.admin.deleteTopic('orders'),
  'listTopics()': (_, { client }) => next(client.admin.listTopics()),
  'cluster()': (_, { client }) => client.admin.cluster(),
  'drain()': (topic, { client }) => {
    withRecord(topic);
    return client.drain();
  },
};

interface End {
  readonly name: string;
  readonly cause: (it: Scene, stop: AbortController) => unknown;
}

const OURS: readonly End[] = [
  { name: 'the client is closed', cause: ({ client }) => client.close() },
  { name: 'the client is drained', cause: ({ client }) => void client.drain().catch(() => {}) },
  { name: 'the signal of the client aborts', cause: (_, stop) => stop.abort() },
];
const THEIRS: readonly End[] = [
  { name: 'all nodes die', cause: ({ cluster }) => cluster.nodes.forEach((node) => void node.kill()) },
  { name: 'all nodes hang', cause: ({ cluster }) => cluster.nodes.forEach((node) => void node.hang()) },
];

/** Longer than any call: its own time limit, and the same again for a hung node. */
const LONG_MS = 20_000;

/** Whether it ended, and why subscriptions waited meanwhile. */
async function fateOf(call: Call, { cause }: End): Promise<{ isOver: boolean; reasons: readonly string[] }> {
  const stop = new AbortController();
  const it = await scene({ signal: stop.signal });
  fill(it.partition, [['a', 'b', 'c']]);
  const reasons: string[] = [];
  void (async () => {
    for await (const event of it.client.events()) if (event.kind === 'waiting') reasons.push(event.error.code);
  })();
  // Without responses the call is still in progress.
  it.cluster.incoming = (_, { message }) => message.kind === 'append' || message.kind === 'request';
  let isOver = false;
  void outcomeOf(call(it.client.topic('orders', utf8), it)).finally(() => {
    isOver = true;
  });
  await it.world.settle();
  expect(isOver).toBe(false);
  cause(it, stop);
  await it.world.advance(LONG_MS);
  await it.client.close();
  return { isOver, reasons };
}

describe.each(OURS)('when $name', (end) => {
  test.each(Object.entries({ ...CALLS, ...SUBSCRIPTIONS }))('%s ends', async (_, call) => {
    expect((await fateOf(call, end)).isOver).toBe(true);
  });
});

describe.each(THEIRS)('when $name', (end) => {
  test.each(Object.entries(CALLS))('%s ends', async (_, call) => {
    expect((await fateOf(call, end)).isOver).toBe(true);
  });

  test.each(Object.entries(SUBSCRIPTIONS))('%s waits and reports why', async (_, call) => {
    expect(await fateOf(call, end)).toMatchObject({ isOver: false, reasons: expect.arrayContaining(['CONNECTION']) });
  });
});
