/** Seeded properties of all that parses a client's bytes: valid input survives, and any other is refused cleanly. */
// @module-tag slow

import { expect, test } from 'vitest';
import {
  assignedTopics,
  encodeAssignment,
  subscribedTopics,
} from '../../../src/features/groups/kafka-classic/member-format.ts';
import { CODECS, decompress } from '../../../src/protocol/decompress.ts';
import { wholeOf } from '../../../src/protocol/hollow-batch.ts';
import { crc32cPortable as crc32c, decodeRecords, LogError, verifyBatch } from '../../../src/protocol/index.ts';
import { storedForm } from '../../../src/server/kafka/records/batches.ts';
import { Input, Output } from '../../../src/server/kafka/wire/buffers.ts';
import { codecOf, type Field } from '../../../src/server/kafka/wire/codec.ts';
import { Envelope } from '../../../src/server/kafka/wire/envelope.ts';
import { Refusal } from '../../../src/server/kafka/wire/errors.ts';
import { APIS } from '../../../src/server/kafka/wire/messages.ts';
import { RequestReader } from '../../../src/server/kafka/wire/request-reader.ts';
import { Prng } from '../../raft/support/prng.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { damaged, FORMATS, randomBytes } from './support/compressed.ts';
import { startNode } from './support/connect.ts';
import { batchOf } from './support/requests.ts';
import { encodeRequest, sized } from './support/wire.ts';

const ROUNDS = amount(150, 10_000);
const BITS: Readonly<Record<string, number>> = { int8: 7, int16: 15, int32: 31, int64: 52 };

function forAll(check: (random: Prng) => void): void {
  const random = new Prng(firstSeed());
  for (let round = 0; round < ROUNDS; round++) check(random);
}

function unlessRefused<T>(parse: () => T): T | undefined {
  try {
    return parse();
  } catch (error) {
    if (!LogError.is(error) && !(error instanceof Refusal)) throw error;
    return undefined;
  }
}

function draw(random: Prng, type: Field[1], version: number): unknown {
  if (type === 'bool') return random.chance(0.5);
  if (type === 'string') return random.pick(['', 'orders', 'orders', '__proto__', 'ü'.repeat(random.below(200))]);
  if (type === 'uuid') return randomBytes(random, 16).toString('hex');
  if (type === 'bytes') return new Uint8Array(randomBytes(random, random.below(20)));
  if (type === 'records') return damaged(random, batchOf(['a']));
  if (typeof type === 'string') return random.pick([0, 0, 1, 2, -1, -(2 ** BITS[type]!), 2 ** BITS[type]! - 1]);
  const present = type.filter(([, , , first, last]) => version >= first && version <= last);
  return Object.fromEntries(
    present.map(([name, item, isList, , , nullableFrom]) => {
      if (version >= nullableFrom && item !== 'int8' && random.chance(0.2)) return [name, null];
      const one = () => draw(random, item, version);
      return [name, isList ? Array.from({ length: random.below(3) }, one) : one()];
    }),
  );
}

function anyRequest(random: Prng, apis = APIS) {
  const api = random.pick(apis);
  const version = api.first + random.below(api.last - api.first + 1);
  return { api, version, body: draw(random, api.request, version) as object };
}

test('messages of every version are read as they were written, and damaged ones are read or refused', () => {
  forAll((random) => {
    const { api, version, body } = anyRequest(random);
    const request = encodeRequest(api.name, body, version);
    expect(new Envelope(request).readBody()).toMatchObject(body);
    expect(() => new Envelope(request.subarray(0, random.below(request.length))).readBody()).toThrow('cut short');
    for (let left = 20; left > 0; left--) unlessRefused(() => new Envelope(damaged(random, request)).readBody());
    const [response, output] = [draw(random, api.response, version) as object, new Output()];
    const codec = codecOf(api.response, version, version >= api.flexibleFrom);
    codec.write(output, response);
    expect(codec.read(new Input(Buffer.concat(output.end())))).toMatchObject(response);
  });
});

test('requests arrive whole, however the stream is cut', () => {
  forAll((random) => {
    const requests = Array.from({ length: 4 }, () => randomBytes(random, 1 + random.below(30)));
    const [stream, reader, found] = [Buffer.concat(requests.map(sized)), new RequestReader(), [] as Buffer[]];
    for (let [at, size] = [0, 0]; at < stream.length; at += size) {
      size = 1 + random.below(random.pick([3, 80]));
      found.push(...reader.read(stream.subarray(at, at + size)));
    }
    expect(found).toEqual(requests);
  });
});

test.each(Object.entries(FORMATS))('%s decompresses up to its limit, and never beyond', (_, sample) => {
  forAll((random) => {
    const { codec, plain, bytes } = sample(random);
    expect(plain.equals(decompress(codec, bytes, plain.length))).toBe(true);
    expect(() => decompress(codec, bytes, plain.length - 1)).toThrow('decompresses to more than');
    const sizes = Array.from(
      { length: 10 },
      () => unlessRefused(() => decompress(codec, damaged(random, bytes), 8_000))?.length ?? 0,
    );
    expect(Math.max(...sizes)).toBeLessThanOrEqual(8_000);
  });
});

test('a Snappy literal whose length is -5 as a signed number is refused, and does not loop', () => {
  expect(() => decompress(CODECS.snappy, Buffer.of(1, 0xfc, 0xfa, 0xff, 0xff, 0xff, 0), 100)).toThrow(
    'cannot be decompressed',
  );
});

test('every accepted batch can be read, and damage in transit still fails its checksum', () => {
  const context = {
    crc32c,
    options: {
      createTopics: false,
      transactions: true,
      afterAbort: 'end-epoch' as const,
      partitions: 1,
      fetchCodecs: [],
      recordBytesMax: 1_000,
      batchBytesMax: 4_000,
    },
  };
  const records = [
    { key: 'k', value: null, header: 'h' },
    { value: 'abc', timestampMs: 9_000 },
  ];
  const storedOf = (sent: Buffer) => wholeOf(storedForm(sent, { deletesByEmptyValue: false }, context).batch);
  forAll((random) => {
    const stored = unlessRefused(() =>
      storedOf(batchOf(records, { id: 1, transform: (bytes) => damaged(random, bytes) })),
    );
    const times = stored && decodeRecords(stored).map(({ timestampMs }) => timestampMs);
    if (stored) expect(verifyBatch(stored, crc32c).maxTimestampMs).toBe(Math.max(...times!));
    const flipped = batchOf(records, { id: 1 });
    flipped[16 + random.below(flipped.length - 16)]! ^= 1 << random.below(8);
    expect(unlessRefused(() => verifyBatch(storedOf(flipped), crc32c))).toBeUndefined();
  });
});

test('an assignment is read as it was written, and other bytes give no more topics than they can hold', () => {
  forAll((random) => {
    const topics = Array.from({ length: random.below(3) }, (_, at) => ({
      topic: `t${at}`,
      partitions: [at, random.below(256)],
    }));
    expect(assignedTopics(encodeAssignment(topics))).toEqual(topics);
    const bytes = damaged(random, Buffer.from(encodeAssignment(topics)));
    expect(assignedTopics(bytes).length + subscribedTopics(bytes).length).toBeLessThanOrEqual(bytes.length);
  });
});

test('a node answers every well-formed request, whatever its values', async () => {
  const [{ connect, client }, random] = [await startNode(), new Prng(firstSeed())];
  const wire = await connect();
  const apis = APIS.filter(({ name }) => !name.startsWith('Sasl'));
  for (let round = 0; round < 3 * ROUNDS; round++) {
    const { api, version, body } = anyRequest(random, apis);
    const prompt = { acks: -1, maxWaitMs: 1, sessionTimeoutMs: 1_000 };
    expect(JSON.stringify(await wire.ask(api.name, { ...body, ...prompt }, version))).not.toContain('"errorCode":-1');
    if (api.name === 'DeleteTopics') await client.admin.ensureTopic({ name: 'orders' });
  }
});
