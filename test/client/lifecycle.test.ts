/**
 * Everything that a client hands out and that buffers or subscribes: drain() stores what it holds or fails, and
 * close(), return() and a signal free it at once.
 */
// @module-tag slow
import { getEventListeners } from 'node:events';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { TimerHandle } from '../../src/base/env.ts';
import { createClient } from '../../src/client/client.ts';
import type { SocketLike } from '../../src/client/connection/socket.ts';
import { type Client, nodePlatform, type Topic, utf8 } from '../../src/client/index.ts';
import { decodeFrame, encodeRecordBatch } from '../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';

let broker: TestBroker;
let admin: Client;
let topics = 0;

beforeAll(async () => {
  broker = await testBroker({ listen: true });
  admin = broker.client();
});
afterAll(() => broker.stop());

/** A client with its own topic, and what it has left running. */
interface Scene {
  readonly client: Client;
  readonly topic: Topic<string, string>;
  readonly timers: ReadonlySet<unknown>;
  /** The subscriptions that the node serves. */
  readonly channels: ReadonlySet<number>;
  readonly warnings: readonly string[];
  /** Loses all that the client sends from now on. */
  silence(): void;
}

async function scene(): Promise<Scene> {
  const name = `topic-${topics++}`;
  await admin.admin.createTopic({ name, streams: true });
  const [timers, channels, warnings] = [new Set<TimerHandle>(), new Set<number>(), [] as string[]];
  const counted = (kind: 'after' | 'every') => (ms: number, run: () => void) => {
    const timer = nodePlatform.timers[kind](ms, () => {
      if (kind === 'after') timers.delete(timer);
      run();
    });
    timers.add(timer);
    return { cancel: () => void (timers.delete(timer) && timer.cancel()) };
  };
  let isSilent = false;
  const openSocket = (url: string): SocketLike => {
    const socket = nodePlatform.openSocket(url);
    const send = socket.send.bind(socket);
    socket.send = (chunks) => {
      const { channel, message } = decodeFrame(Buffer.concat(chunks), 'client')!;
      if (message.kind === 'subscribe') channels.add(channel);
      if (message.kind === 'unsubscribe') channels.delete(channel);
      if (!isSilent) send(chunks);
    };
    return socket;
  };
  const platform = {
    ...nodePlatform,
    timers: { soon: nodePlatform.timers.soon, after: counted('after'), every: counted('every') },
    openSocket,
    warn: (line: string) => void warnings.push(line),
  };
  const client = createClient(platform, broker.url!);
  onTestFinished(() => client.close());
  await client.admin.cluster();
  return { client, topic: client.topic(name, utf8), timers, channels, warnings, silence: () => (isSilent = true) };
}

function pass(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function outcomeOf(promise: Promise<unknown>): Promise<string> {
  return promise.then(
    () => 'resolved',
    (error: { code: string }) => error.code,
  );
}

/** The outcome after a moment that is too short for any retry or time limit. */
function soon(promise: Promise<unknown>): Promise<string> {
  return Promise.race([outcomeOf(promise), pass(50).then(() => 'pending')]);
}

async function storedIn({ name }: Topic<string, string>): Promise<unknown[]> {
  return (await admin.topic(name, utf8).read()).records.map(({ value }) => value);
}

/** Each prepares an object. Its function then passes the value `held`, and returns the promise of that call, if any. */
const HOLDERS: Readonly<Record<string, (topic: Topic<string, string>) => Promise<() => Promise<unknown> | undefined>>> =
  {
    'append()': async (topic) => () => topic.append({ value: 'held' }),
    'enqueue()': async (topic) => () => topic.enqueue({ value: 'held' }),
    'stream.append()': async (topic) => () => topic.stream('s').append('held'),
    'a producer': async (topic) => () => void topic.producer({ lingerMs: 5_000 }).enqueue({ value: 'held' }),
    "a producer's writable": async (topic) => {
      await topic.producer({ lingerMs: 5_000 }).writable.getWriter().write({ value: 'held' });
      return () => undefined;
    },
    'a batch appender': async (topic) => {
      const appender = await topic.batchAppender(0);
      const batch = encodeRecordBatch([{ value: Buffer.from('held') }], { nowMs: 1, crc32c: nodePlatform.crc32c });
      return () => appender.append(batch, 1);
    },
    'a writer': async (topic) => () => void topic.stream('s').writer({ lingerMs: 5_000 }).write('held'),
    'a writer that is flushing': async (topic) => () => {
      const writer = topic.stream('s').writer();
      writer.write('held');
      return writer.flush();
    },
    'a writer that is closing': async (topic) => () => {
      const writer = topic.stream('s').writer();
      writer.write('held');
      return writer.close();
    },
  };

describe.for(Object.keys(HOLDERS))('what %s holds', (name) => {
  test('is stored by drain()', async () => {
    const { client, topic, timers, warnings } = await scene();
    const call = (await HOLDERS[name]!(topic))();
    await Promise.all([client.drain(), call]);
    expect([await storedIn(topic), timers.size, warnings]).toEqual([['held'], 0, []]);
  });

  test('fails its call, or else drain(), if no node answers', async () => {
    const { client, topic, silence } = await scene();
    const hold = await HOLDERS[name]!(topic);
    silence();
    const call = hold();
    const [ofDrain, ofCall] = await Promise.all([outcomeOf(client.drain()), call && outcomeOf(call)]);
    expect(ofCall ?? ofDrain).toMatch(/TIMEOUT|CONNECTION/);
  });

  test('is dropped at once by close()', async () => {
    const { client, topic, timers, silence } = await scene();
    await topic.tail();
    const hold = await HOLDERS[name]!(topic);
    silence();
    const call = hold();
    await client.close();
    if (call !== undefined) expect(await soon(call)).toBe('CLOSED');
    await pass(50);
    expect(timers.size).toBe(0);
  });
});

describe("each write that is queued in a producer's writable", () => {
  test.for([
    ['at once', 0, {}],
    ['after the first write', 1, {}],
    ['while the buffer is full', 1, { maxBufferedBytes: 1_024 }],
  ] as const)('is stored or rejects if drain() is called %s', async ([, awaited, options]) => {
    const { client, topic, timers } = await scene();
    const writer = topic.producer({ lingerMs: 5_000, ...options }).writable.getWriter();
    const values = Array.from({ length: 200 }, (_, at) => String(at).padEnd(100));
    const writes = values.map((value) => outcomeOf(writer.write({ value })));
    const closed = outcomeOf(writer.close());
    await Promise.all(writes.slice(0, awaited));
    await client.drain();
    const [outcomes, stored] = [await Promise.all(writes), await storedIn(topic)];
    expect(stored).toEqual(values.slice(0, stored.length));
    expect(outcomes).toEqual(values.map((_, at) => (at < stored.length ? 'resolved' : 'CLOSED')));
    expect([await closed, timers.size]).toEqual(['CLOSED', 0]);
  });
});

describe('a writer', () => {
  async function failedWriter(): Promise<Scene & { readonly writer: { write(value: string): void } }> {
    const it = await scene();
    await it.topic.stream('s').append('last', { close: true });
    const writer = it.topic.stream('s').writer();
    writer.write('lost');
    await pass(1_000);
    return { ...it, writer };
  }

  test('whose timer fails to append warns, and does not fail a later drain()', async () => {
    const { client, warnings } = await failedWriter();
    expect(warnings).toEqual([expect.stringMatching(/The writer of stream "s" of topic ".*" could not store/)]);
    expect(await outcomeOf(client.drain())).toBe('resolved');
  });

  test.for([
    ['fails a drain() that was waiting for a handler', false, 'CLOSED_STREAM'],
    ['does not fail that drain() if write() has thrown the failure', true, 'resolved'],
  ] as const)('whose timer fails to append %s', async ([, writesAgain, expected]) => {
    const { client, topic } = await scene();
    await topic.stream('s').append('last', { close: true });
    await client.admin.ensureQueue({ topic: topic.name, name: 'q', from: 'earliest' });
    const writer = topic.stream('s').writer();
    await new Promise<void>((started) => {
      topic.queue('q').work(() => {
        started();
        return pass(2_000);
      });
    });
    writer.write('lost');
    const drained = outcomeOf(client.drain());
    await pass(1_000);
    if (writesAgain) expect(() => writer.write('more')).toThrow(expect.objectContaining({ code: 'CLOSED_STREAM' }));
    expect(await drained).toBe(expected);
  });

  test('throws the failure of its timer at the next call', async () => {
    const { writer } = await failedWriter();
    expect(() => writer.write('more')).toThrow(expect.objectContaining({ code: 'CLOSED_STREAM' }));
  });

  test('leaves its stream open after drain(), and takes no more values', async () => {
    const { client, topic } = await scene();
    const writer = topic.stream('s').writer();
    writer.write('a');
    const drained = client.drain();
    expect(() => writer.write('b')).toThrow(expect.objectContaining({ code: 'CLOSED' }));
    await drained;
    expect(await admin.topic(topic.name).stream('s').info()).toMatchObject({ records: 1, isClosed: false });
  });

  test('warns of the values that close() drops', async () => {
    const { client, topic, warnings } = await scene();
    topic.stream('s').writer({ lingerMs: 5_000 }).write('lost');
    await client.close();
    await pass(50);
    expect(warnings).toEqual([expect.stringContaining('could not store its values: The client was closed.')]);
  });
});

type Open = (it: Scene, signal: AbortSignal) => AsyncIterable<unknown> | Promise<AsyncIterable<unknown>>;

/** Iterators whose next() waits, because their source is quiet or the node is silent. */
const ITERATORS: Readonly<Record<string, Open>> = {
  'subscribe()': ({ topic }, signal) => topic.subscribe({ signal }),
  'batches()': ({ topic }, signal) => topic.subscribe({ signal }).batches(),
  'a group': ({ topic }, signal) => topic.subscribe({ group: topic.name, signal }),
  'stream.read()': ({ topic }, signal) => topic.stream('s').read({ signal }),
  'stream.read() before the topic is known': ({ topic, silence }, signal) => {
    silence();
    return topic.stream('s').read({ signal });
  },
  'stream.read() to the end': async ({ topic, silence }, signal) => {
    await topic.tail();
    silence();
    return topic.stream('s').read({ follow: false, signal });
  },
  'jobs()': async ({ client, topic }, signal) => {
    await client.admin.ensureQueue({ topic: topic.name, name: 'q' });
    return topic.queue('q').jobs({ signal });
  },
  'events()': ({ client }, signal) => client.events({ signal }),
};

/** These wait for one request or its time limit at most, so only return() may have to wait for that. */
const LISTS: Readonly<Record<string, Open>> = {
  'listStreams()': ({ client, topic, silence }, signal) => {
    silence();
    return client.admin.listStreams(topic.name, { signal });
  },
};

const ALL_ITERATORS = { ...ITERATORS, ...LISTS };

async function waiting(name: string) {
  const [it, controller] = [await scene(), new AbortController()];
  const iterator = (await ALL_ITERATORS[name]!(it, controller.signal))[Symbol.asyncIterator]();
  const next = iterator.next();
  await Promise.race([next, pass(500)]);
  expect(await soon(next)).toBe('pending');
  return { ...it, controller, iterator, next };
}

describe('a pending next()', () => {
  test.for(Object.keys(ITERATORS))('of %s ends with return()', async (name) => {
    const { iterator, next, channels } = await waiting(name);
    expect(await soon(iterator.return!())).toBe('resolved');
    expect([(await next).done, channels.size]).toEqual([true, 0]);
  });

  test.for(Object.keys(ALL_ITERATORS))('of %s ends with its signal', async (name) => {
    const { controller, next, channels } = await waiting(name);
    controller.abort();
    expect([await soon(next), channels.size]).toEqual([expect.stringMatching(/resolved|ABORTED/), 0]);
  });

  describe.for(['close', 'drain'] as const)('ends with %s()', (how) => {
    test.for(Object.keys(ALL_ITERATORS))('of %s', async (name) => {
      const { client, controller, next, timers } = await waiting(name);
      expect(await Promise.all([soon(next), soon(client[how]())])).toEqual([
        expect.stringMatching(/resolved|CLOSED/),
        'resolved',
      ]);
      await pass(50);
      expect([timers.size, getEventListeners(controller.signal, 'abort')]).toEqual([0, []]);
    });
  });
});

describe("a stream's reader", () => {
  test.for([undefined, new Error('The visitor has left.')])(
    'ends when its Readable is destroyed: %s',
    async (error) => {
      const { topic, channels } = await scene();
      const readable = Readable.from(topic.stream('s').read()).resume();
      readable.on('error', () => undefined);
      await pass(500);
      expect(channels.size).toBe(1);
      readable.destroy(error);
      await pass(50);
      expect([readable.closed, channels.size]).toEqual([true, 0]);
    },
  );

  test('delivers no more of its page after its signal', async () => {
    const [{ topic }, controller] = [await scene(), new AbortController()];
    await topic.stream('s').appendBatch(['a', 'b']);
    const records = topic.stream('s').read({ follow: false, signal: controller.signal })[Symbol.asyncIterator]();
    await records.next();
    controller.abort();
    expect(await outcomeOf(records.next())).toBe('ABORTED');
  });
});

/** Objects that work in the background. Each returns what waits for it, if anything. */
const OTHERS: Readonly<Record<string, (it: Scene) => Promise<{ readonly waits?: Promise<unknown> }>>> = {
  "a subscription's readable": async ({ topic }) => ({ waits: topic.subscribe().readable.getReader().read() }),
  "a producer's acks": async ({ topic }) => ({ waits: topic.producer().acks.getReader().read() }),
  'stream.closed': async ({ topic }) => {
    expect(topic.stream('s').closed.aborted).toBe(false);
    return {};
  },
  'a worker': async ({ client, topic }) => {
    await client.admin.ensureQueue({ topic: topic.name, name: 'q' });
    topic.queue('q').work(() => undefined);
    return {};
  },
  'result()': async ({ client, topic }) => {
    const queue = await client.queue(`${topic.name}-jobs`);
    await admin.topic(`${topic.name}-jobs`, utf8).enqueue({ name: 'job', value: '1' });
    return { waits: queue.result({ name: 'job' }) };
  },
  'a wait for a lock': async ({ client, topic }) => {
    await admin.lock(topic.name);
    return { waits: client.lock(topic.name) };
  },
  'a lock': async ({ client, topic }) => {
    const lock = await client.lock(topic.name);
    return { waits: new Promise((resolve) => lock.signal.addEventListener('abort', resolve)) };
  },
  'a schedule': async ({ client, topic }) => {
    await client.schedule(topic.name, { everyMs: 3_600_000 }, () => undefined);
    return {};
  },
  'an outbox': async ({ client, topic }) => {
    await client.outbox(topic.name, { check: () => 'rollback' }).prepare({ topic: topic.name, value: 'a' });
    return {};
  },
};

describe.for(['close', 'drain'] as const)('%s() leaves nothing of', (how) => {
  test.for(Object.keys(OTHERS))('%s', async (name) => {
    const it = await scene();
    const { waits = Promise.resolve() } = await OTHERS[name]!(it);
    const outcome = outcomeOf(waits);
    await pass(500);
    await it.client[how]();
    expect(await soon(outcome)).toBe('resolved');
    await pass(50);
    expect(it.timers.size).toBe(0);
  });
});
