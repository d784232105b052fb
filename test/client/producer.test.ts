/** Producers without failures: batches, order, back-pressure, streams. For failures see partition-sender.test.ts. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../src/client/records/codec.ts';
import { readBatchHeader } from '../../src/protocol/index.ts';
import { outcomeOf, scene } from './support/setup.ts';

function text(count: number, prefix = 'r'): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}${at}`);
}

describe('sending', () => {
  test('records of one tick share a batch, and each gets its own offset', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer();
    const acks = await world.run(Promise.all(text(5).map((value) => producer.send({ value }))));
    expect(partition.batches).toHaveLength(1);
    expect(partition.values()).toEqual(text(5));
    expect(acks.map(({ offset }) => offset)).toEqual([0, 1, 2, 3, 4]);
    expect(acks[0]).toMatchObject({ topic: 'orders', partition: 0, term: 1, duplicate: false });
    expect(producer.lastAck?.offset).toBe(4);
    expect(producer.bufferedBytes).toBe(0);
  });

  test('the next batch fills while others are in flight, and at most maxInFlight are sent', async () => {
    const { world, cluster, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer({ maxBatchRecords: 10, maxInFlight: 2 });
    await world.run(producer.send({ value: 'first' }));
    let seen = 0;
    let mostInFlight = 0;
    cluster.incoming = (session, frame) => {
      if (frame.message.kind !== 'append') return false;
      mostInFlight = Math.max(mostInFlight, producer.inFlight);
      seen++;
      // Answered a second later.
      world.platform.timers.after(1_000, () => cluster.handle(session, frame));
      return true;
    };
    const sends = Promise.all(text(35).map((value) => producer.send({ value })));
    await world.settle();
    expect(seen).toBe(2);
    await world.run(sends);
    expect(mostInFlight).toBe(2);
    expect(partition.values()).toEqual(['first', ...text(35)]);
    expect(partition.batches.map(({ bytes }) => readBatchHeader(bytes).recordCount)).toEqual([1, 10, 10, 10, 5]);
  });

  test('a producer with full batches reuses a few buffers', async () => {
    const { world, client, partition } = await scene();
    const buffers: ArrayBufferLike[] = [];
    const { crc32c } = world.platform;
    // The checksum of each batch is computed once, in its own buffer.
    Object.assign(world.platform, {
      crc32c: (bytes: Uint8Array, seed?: number) => {
        buffers.push(bytes.buffer);
        return crc32c(bytes, seed);
      },
    });
    const limits = { maxBatchBytes: 4_096, maxInFlight: 2, maxBufferedBytes: 32_768 };
    const producer = client.topic('orders', utf8).producer(limits);
    const values = text(2_000, 'x'.repeat(200));
    for (const value of values) if (!producer.enqueue({ value })) await world.run(producer.drained());
    await world.run(producer.flush());
    expect(partition.values()).toEqual(values);
    expect(buffers.length).toBeGreaterThan(100);
    // It allocates buffers until the first acks, and after a batch that was sent before it was full.
    expect(new Set(buffers).size).toBeLessThan(buffers.length / 2);
  });

  test('records of several ticks share the next batch while one is in flight', async () => {
    const { world, cluster, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer();
    await world.run(producer.send({ value: 'first' }));
    let answer: (() => void) | undefined;
    cluster.incoming = (session, frame) => {
      if (frame.message.kind !== 'append' || answer !== undefined) return false;
      answer = () => cluster.handle(session, frame);
      return true;
    };
    const sends: Promise<unknown>[] = [];
    for (const value of text(5)) {
      sends.push(producer.send({ value }));
      await world.settle();
    }
    answer?.();
    await world.run(Promise.all(sends));
    expect(partition.batches.map(({ bytes }) => readBatchHeader(bytes).recordCount)).toEqual([1, 1, 4]);
  });

  test('records without a key go to other partitions while one does not respond', async () => {
    const { world, cluster, client, topic } = await scene({ partitions: 3 });
    const producer = client.topic('orders', utf8).producer();
    let answer: (() => void) | undefined;
    cluster.incoming = (session, frame) => {
      if (frame.message.kind !== 'append' || answer !== undefined) return false;
      answer = () => cluster.handle(session, frame);
      return true;
    };
    const sends = [producer.send({ value: 'first' })];
    await world.until(() => answer !== undefined);
    for (const value of ['second', 'third']) {
      sends.push(producer.send({ value }));
      await world.settle();
    }
    expect(topic.partitions.flatMap((partition) => partition.values()).sort()).toEqual(['second', 'third']);
    answer?.();
    await world.run(Promise.all(sends));
  });

  test('with lingerMs a single record waits that long for others', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer({ lingerMs: 50 });
    const first = producer.send({ value: 'a' });
    await world.advance(49);
    expect(partition.batches).toHaveLength(0);
    const second = producer.send({ value: 'b' });
    await world.run(Promise.all([first, second]), 10);
    expect(partition.batches).toHaveLength(1);
  });

  test('flush() sends waiting records, and resolves when they are acknowledged', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer({ lingerMs: 10_000 });
    expect(producer.enqueue({ value: 'a' })).toBe(true);
    await world.run(producer.flush(), 100);
    expect(partition.values()).toEqual(['a']);
  });

  test('the caller may reuse its bytes after send(), also before the topic is known', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders').producer();
    const value = Buffer.from('before');
    const sent = producer.send({ value });
    value.write('AFTER!');
    await world.run(sent);
    expect(partition.values()).toEqual(['before']);
  });

  test('keys, headers, timestamps and partitions are appended as given', async () => {
    const { world, client } = await scene({ partitions: 3 });
    const topic = client.topic('orders', utf8);
    const producer = topic.producer();
    const headers = { trace: 'abc' };
    const ack = await world.run(producer.send({ value: 'v', key: 'k', headers, timestamp: 123, partition: 2 }));
    expect(ack.partition).toBe(2);
    const { records } = await world.run(topic.read({ partition: 2 }));
    expect(records).toHaveLength(1);
    expect(records[0]).toMatchObject({ value: 'v', key: 'k', timestamp: 123, offset: 0, partition: 2 });
    expect(records[0]?.headers).toEqual([{ key: 'trace', value: new TextEncoder().encode('abc') }]);
  });

  test('records with the same key go to one partition; others change the partition with each batch', async () => {
    const { world, client, topic } = await scene({ partitions: 4 });
    const producer = client.topic('orders', utf8).producer({ maxBatchRecords: 10 });
    const keyed = await world.run(Promise.all(text(50).map((value) => producer.send({ value, key: 'same' }))));
    expect(new Set(keyed.map(({ partition }) => partition)).size).toBe(1);
    await world.run(Promise.all(text(40).map((value) => producer.send({ value }))));
    const counts = topic.partitions.map(({ tail }) => tail);
    counts[keyed[0]!.partition]! -= 50;
    expect(counts).toEqual([10, 10, 10, 10]);
  });

  test("a record larger than maxBatchBytes gets its own batch; above the node's limit it is TOO_LARGE", async () => {
    const { world, cluster, client, partition } = await scene();
    cluster.recordBytesMax = 1024 * 1024;
    const producer = client.topic('orders').producer({ maxBatchBytes: 1024 });
    const small = producer.send({ value: new Uint8Array(10) });
    const large = producer.send({ value: new Uint8Array(100_000) });
    const tooLarge = producer.send({ value: new Uint8Array(1024 * 1024 + 1) });
    expect(await world.run(outcomeOf(tooLarge))).toBe('TOO_LARGE none');
    await world.run(Promise.all([small, large]));
    expect(partition.batches.map(({ bytes }) => readBatchHeader(bytes).recordCount)).toEqual([1, 1]);
  });

  test('an unknown partition or topic and a wrong value are refused, and leave nothing buffered', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders').producer();
    const nowhere = client.topic('nowhere').producer();
    const wrong = { value: 'text' as unknown as Uint8Array };
    expect(await world.run(outcomeOf(producer.send({ value: new Uint8Array(1), partition: 1 })))).toBe(
      'PARTITION_NOT_FOUND none',
    );
    expect(await world.run(outcomeOf(producer.send(wrong)))).toBe('INVALID none');
    expect(await world.run(outcomeOf(nowhere.send({ value: new Uint8Array(1) })))).toBe('TOPIC_NOT_FOUND none');
    expect(partition.tail).toBe(0);
  });
});

describe('the buffer', () => {
  test('when it is full, send() waits, and the order is kept', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer({ maxBufferedBytes: 4_096, maxBatchRecords: 5 });
    const values = text(60, 'a record of some length ');
    await world.run(Promise.all(values.map((value) => producer.send({ value }))));
    expect(partition.values()).toEqual(values);
    expect(producer.bufferedBytes).toBe(0);
  });

  test("with onFull 'reject' send() fails with OVERLOADED, and accepted records are appended", async () => {
    const { world, cluster, client, partition } = await scene();
    const producer = client.topic('orders').producer({ maxBufferedBytes: 4_096, onFull: 'reject' });
    await world.run(producer.send({ value: new Uint8Array(1) }));
    cluster.incoming = (_, { message }) => message.kind === 'append';
    const sends = Array.from({ length: 10 }, () => outcomeOf(producer.send({ value: new Uint8Array(1_000) })));
    await world.settle();
    cluster.incoming = undefined;
    cluster.node('n1').kill();
    cluster.elect(partition, 'n2');
    const outcomes = await world.run(Promise.all(sends));
    expect(outcomes.filter((outcome) => outcome === 'ok')).toHaveLength(4);
    expect(outcomes.filter((outcome) => outcome === 'OVERLOADED none')).toHaveLength(6);
    expect(partition.tail).toBe(5);
  });

  test('enqueue() returns false above maxBufferedBytes and throws above twice that; drained() resolves below it', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders').producer({ maxBufferedBytes: 4_096 });
    await world.run(producer.send({ value: new Uint8Array(1) }));
    let taken = 0;
    while (producer.enqueue({ value: new Uint8Array(1_000) })) taken++;
    expect(taken).toBe(3);
    expect(() => {
      for (let i = 0; i < 10; i++) producer.enqueue({ value: new Uint8Array(1_000) });
    }).toThrow(/are not acknowledged yet/);
    await world.run(producer.drained());
    expect(producer.bufferedBytes).toBeLessThan(4_096);
    await world.run(producer.flush());
    expect(partition.tail).toBeGreaterThan(taken);
  });

  test('an empty buffer accepts a record of more than twice its size, also as the first one', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders').producer({ maxBufferedBytes: 1_024 });
    for (let i = 0; i < 2; i++) await world.run(producer.send({ value: new Uint8Array(3_000) }));
    expect(partition.tail).toBe(2);
  });

  test('flush() waits for records accepted before it, not for later ones', async () => {
    const { world, cluster, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer({ maxBufferedBytes: 4_096, maxBatchRecords: 5 });
    await world.run(producer.send({ value: 'a' }));
    let freeMs = 0;
    cluster.incoming = (session, frame) => {
      if (frame.message.kind !== 'append') return false;
      freeMs = Math.max(freeMs, world.nowMs) + 10;
      world.platform.timers.after(freeMs - world.nowMs, () => cluster.handle(session, frame));
      return true;
    };
    let sent = 0;
    let isOver = false;
    const sendOn = (): void => {
      if (!isOver && sent < 5_000) producer.send({ value: `${sent++}`.padStart(100) }).then(sendOn, () => {});
    };
    for (let i = 0; i < 40; i++) sendOn();
    const flushed = producer.flush().finally(() => {
      isOver = true;
    });
    await world.run(flushed);
    expect(partition.tail).toBeGreaterThanOrEqual(40);
    expect(sent).toBeLessThan(200);
    await world.run(producer.close());
  });
});

describe('streams', () => {
  test.each([
    { name: 'a new producer', isWarm: false, maxBufferedBytes: 32 * 1024 * 1024 },
    { name: 'one that has sent before', isWarm: true, maxBufferedBytes: 32 * 1024 * 1024 },
    { name: 'one whose buffer is full', isWarm: true, maxBufferedBytes: 1_024 },
  ])(
    'a record that is too large ends no pipe into $name: the others are appended',
    async ({ isWarm, maxBufferedBytes }) => {
      const { world, client, partition } = await scene({
        arrange: (cluster) => Object.assign(cluster, { recordBytesMax: 1_000 }),
      });
      const producer = client.topic('orders', utf8).producer({ maxBufferedBytes });
      if (isWarm) await world.run(producer.send({ value: 'first' }));
      const values = ['a', 'b'.repeat(900), 'x'.repeat(1_001), 'c'.repeat(900), 'd'];
      const source = new ReadableStream<{ readonly value: string }>({
        start: (controller) => {
          for (const value of values) controller.enqueue({ value });
          controller.close();
        },
      });
      const piped = source.pipeTo(producer.writable);
      expect(await world.run(outcomeOf(piped))).toBe('TOO_LARGE none');
      expect(partition.values().filter((value) => value !== 'first')).toEqual(
        values.filter((value) => value[0] !== 'x'),
      );
    },
  );

  test('writable has back-pressure and flushes when it closes; acks are in order', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer({ maxBufferedBytes: 4_096, maxBatchRecords: 10 });
    const acks = producer.acks.getReader();
    const writer = producer.writable.getWriter();
    const values = text(200, 'a record of some length ');
    const written = (async () => {
      for (const value of values) await writer.write({ value });
      await writer.close();
    })();
    const offsets: (number | undefined)[] = [];
    const read = (async () => {
      for (let i = 0; i < values.length; i++) offsets.push((await acks.read()).value?.offset);
    })();
    await world.run(Promise.all([written, read]));
    expect(partition.values()).toEqual(values);
    expect(offsets).toEqual(values.map((_, at) => at));
    expect(producer.bufferedBytes).toBe(0);
  });

  test('unread acks stop the producer when its buffer is full', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders').producer({ maxBufferedBytes: 4_096, maxBatchRecords: 1 });
    await world.run(producer.send({ value: new Uint8Array(1) }));
    const { acks } = producer;
    for (let i = 0; i < 7; i++) producer.enqueue({ value: new Uint8Array(1_000) });
    await world.advance(1_000);
    expect(partition.tail).toBe(1 + 4);
    expect(producer.bufferedBytes).toBeGreaterThan(4_096);
    await acks.cancel();
    await world.run(producer.flush());
    expect(partition.tail).toBe(1 + 7);
  });
});

describe('the end', () => {
  test.each(['close', 'drain'] as const)(
    'nothing is taken from the call of %s() on, and lost behind it',
    async (how) => {
      const { world, client, partition } = await scene();
      const producer = client.topic('orders', utf8).producer();
      await world.run(producer.send({ value: 'a' }));
      producer.enqueue({ value: 'b' });
      const closed = how === 'close' ? producer.close() : client.drain();
      expect(() => producer.enqueue({ value: 'too late' })).toThrow(/was closed/);
      await world.run(closed);
      expect(partition.values()).toEqual(['a', 'b']);
    },
  );

  test('acks end if they are first used after close()', async () => {
    const { world, client } = await scene();
    const producer = client.topic('orders', utf8).producer();
    await world.run(producer.close());
    expect(await world.run(producer.acks.getReader().read())).toEqual({ value: undefined, done: true });
  });

  test('close() flushes, later sends fail with CLOSED, and no timer remains', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer();
    const sent = producer.send({ value: 'last' });
    await world.run(producer.close());
    await sent;
    expect(partition.values()).toEqual(['last']);
    expect(await outcomeOf(producer.send({ value: 'too late' }))).toBe('CLOSED none');
    await client.close();
    await world.settle();
    expect(world.timerCount).toBe(0);
  });

  test('close() does not throw for a record whose send() was rejected', async () => {
    const { world, client } = await scene();
    const producer = client.topic('orders', utf8).producer();
    for (const value of ['first', 'later']) {
      expect(await world.run(outcomeOf(producer.send({ value, partition: 1 })))).toBe('PARTITION_NOT_FOUND none');
    }
    expect(await world.run(outcomeOf(producer.close()))).toBe('ok');
    const silent = client.topic('orders', utf8).producer();
    silent.enqueue({ value: 'first', partition: 1 });
    expect(await world.run(outcomeOf(silent.close()))).toBe('PARTITION_NOT_FOUND none');
  });

  test('closing the client fails sent records with unknown, and others with none', async () => {
    const { world, cluster, client } = await scene();
    const producer = client.topic('orders', utf8).producer({ maxBatchRecords: 1, maxInFlight: 1 });
    await world.run(producer.send({ value: 'a' }));
    cluster.incoming = (_, { message }) => message.kind === 'append';
    const outcomes = Promise.all(['b', 'c'].map((value) => outcomeOf(producer.send({ value }))));
    await world.settle();
    await client.close();
    expect(await outcomes).toEqual(['CLOSED unknown', 'CLOSED none']);
  });

  test('drain() flushes all producers, then closes the client', async () => {
    const { world, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer({ lingerMs: 60_000 });
    producer.enqueue({ value: 'a' });
    await world.run(client.drain());
    expect(partition.values()).toEqual(['a']);
    expect(client.state).toBe('closed');
  });

  test('drain() also waits for single appends, and so does a second call', async () => {
    const { world, cluster, client, partition } = await scene();
    cluster.incoming = (session, frame) => {
      if (frame.message.kind !== 'append') return false;
      world.platform.timers.after(1_000, () => cluster.handle(session, frame));
      return true;
    };
    const appended = outcomeOf(client.topic('orders', utf8).append({ value: 'a' }));
    void client.drain();
    await world.run(client.drain());
    expect(partition.values()).toEqual(['a']);
    expect(await appended).toBe('ok');
    expect(client.state).toBe('closed');
  });

  test('closing the client fails a flush() that waits for unsent records', async () => {
    const { world, cluster, client } = await scene();
    cluster.incoming = (_, { message }) => message.kind === 'request';
    const producer = client.topic('orders', utf8).producer();
    producer.enqueue({ value: 'a' });
    const flushed = outcomeOf(producer.flush());
    await world.settle();
    await client.close();
    expect(await world.run(flushed)).toBe('CLOSED none');
  });

  test('an aborted send() has outcome unknown if the record was accepted, else none', async () => {
    const { world, cluster, client, partition } = await scene();
    const producer = client.topic('orders', utf8).producer();
    expect(await outcomeOf(producer.send({ value: 'x' }, { signal: AbortSignal.abort() }))).toBe('ABORTED none');
    const controller = new AbortController();
    cluster.incoming = (_, { message }) => message.kind === 'append';
    const sent = outcomeOf(producer.send({ value: 'a' }, { signal: controller.signal }));
    await world.settle();
    controller.abort();
    expect(await sent).toBe('ABORTED unknown');
    expect(partition.tail).toBe(0);
  });
});
