/** A value of an application comes back as it was, or is refused. */
import * as fc from 'fast-check';
import { expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { json } from '../../src/client/index.ts';
import { decodeStored, encodeStored } from '../../src/client/queue/stored-value.ts';
import { losslessJson, parseExact, stringifyExact } from '../../src/protocol/index.ts';

const SEEDED = { seed: 20_270_105, numRuns: 1_000 };

class Hidden {
  readonly #cents = 5;
  get cents(): number {
    return this.#cents;
  }
}

/** Texts that resemble the syntax around a long integer. */
const text = fc.string({ unit: fc.constantFrom('"', '\\', ':', ',', '[', '-', '$', 'é', '9007199254740993') });
/** Numbers that are not written as long integers. */
const finite = fc
  .double({ noNaN: true, noDefaultInfinity: true })
  .map((number) => number + 0)
  .filter((number) => Math.abs(number) < 2 ** 53 || Math.abs(number) >= 1e21);
const long = fc.bigInt(-(2n ** 80n), 2n ** 80n).filter((integer) => !Number.isSafeInteger(Number(integer)));
const scalar = fc.oneof(text, finite, long, fc.boolean(), fc.constant(null));
/** What a step keeps, and JSON does not. */
const rich = fc.oneof(
  fc.constantFrom(Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, new Date(Number.NaN)),
  fc.array(scalar).map((items) => new Set(items)),
  fc.array(fc.tuple(scalar, scalar)).map((pairs) => new Map(pairs)),
  fc.uint8Array(),
  fc.float64Array({ noNaN: true }),
);
const opaque = fc
  .constantFrom<() => object>(
    () => Promise.resolve(),
    () => new WeakMap(),
    () => new Hidden(),
    () => new Response('a'),
    () => new Headers({ a: 'b' }),
    () => new URLSearchParams('a=b'),
    () => new Blob(['a']),
    () => [1].values(),
    () => /a/,
    () => Object.assign(new RangeError('declined'), { code: 402 }),
    () => [() => 1],
    () => [Symbol()],
  )
  .map((create) => [create()]);

const treeOf = (leaf: fc.Arbitrary<unknown>): fc.Arbitrary<unknown> =>
  fc.letrec((tie) => ({
    tree: fc.oneof(
      { maxDepth: 3 },
      leaf,
      fc.array(tie('tree'), { maxLength: 4 }),
      fc.dictionary(text, tie('tree'), { maxKeys: 4, noNullPrototype: true }),
    ),
  })).tree;
/** Plain data with one such part somewhere in it. */
const around = (part: fc.Arbitrary<unknown>): fc.Arbitrary<unknown> =>
  fc
    .tuple(part, fc.array(fc.tuple(fc.nat(2), treeOf(scalar)), { maxLength: 3 }))
    .map(([inner, layers]) =>
      layers.reduce((all, [at, other]) => [[other, all], { other, all }, { toJSON: () => ({ all }) }][at], inner),
    );

const codec = json();
const asRecord = (value: unknown): unknown => codec.decodeValue(codec.encodeValue(value), {} as never);
const asStep = (result: unknown): unknown => (decodeStored(encodeStored({ result })) as { result: unknown }).result;

test('plain data with integers of any length comes back from a record', async () => {
  await fc.assert(
    fc.property(treeOf(scalar), (value) => {
      expect(asRecord(value)).toStrictEqual(value);
      expect(parseExact(stringifyExact(value, undefined, 2))).toStrictEqual(value);
    }),
    SEEDED,
  );
});

test('a record refuses every other type, wherever it is', async () => {
  const property = fc.property(around(fc.oneof(rich, opaque)), (value) => {
    expect(() => asRecord(value)).toThrow(/^value.* which JSON cannot represent/);
  });
  await fc.assert(property, SEEDED);
});

test('a step returns every type that it can store, and refuses the others', async () => {
  const kept = treeOf(fc.oneof(scalar, rich, fc.bigInt(), fc.date(), fc.constant(undefined)));
  await fc.assert(
    fc.property(kept, (value) => void expect(asStep(value)).toStrictEqual(value)),
    SEEDED,
  );
  await fc.assert(
    fc.property(around(opaque), (value) => void expect(() => asStep(value)).toThrow('cannot be stored')),
    SEEDED,
  );
});

test('a long list of numbers hides no loss', () => {
  const numbers = Array.from({ length: 2_000 }, (_, at) => at);
  for (const part of [Number.NaN, new Set(), new Date(Number.NaN), () => 1, Uint8Array.of(1), 10n ** 4_300n]) {
    expect(() => losslessJson([...numbers, part])).toThrow('value[2000] is');
    expect(() => losslessJson({ list: [...numbers, part] })).toThrow('value.list[2000] is');
  }
  const bytes = Uint8Array.from(numbers);
  for (const whole of [bytes, { toJSON: () => bytes }]) expect(() => losslessJson(whole)).toThrow('Uint8Array');
});

test('a long integer is found at any place in a long or short text', async () => {
  const id = 2n ** 53n + 1n;
  await fc.assert(
    fc.property(fc.nat(2_000), fc.nat(20), (chars, items) => {
      const value = { text: 'x'.repeat(chars), list: [...Array(items).fill(12), id] };
      expect(parseExact(losslessJson(value))).toEqual(value);
    }),
    SEEDED,
  );
});

test.each(['%s', '-%s', '[%s]', '{"id":%s}', '{"id": \n%s}', '["%s",%s]'])(
  'a long integer is found as %s in a long list of objects with numeric strings',
  (form) => {
    const id = 2n ** 64n + 1n;
    const text = `[${`{"id":"${id}"},`.repeat(100)}${form.replaceAll('%s', String(id))}]`;
    expect(losslessJson(parseExact(text))).toBe(text.replace(/\s/g, ''));
  },
);

test('a refusal names the path', () => {
  expect(() => losslessJson({ mails: [{ to: new Set(['ada']) }] })).toThrow('value.mails[0].to is an instance of Set');
  expect(() => losslessJson([10n ** 4300n])).toThrow('value[0] is an integer of over 4300 digits');
});

test('toJSON(), undefined and class instances follow the rules of JSON', () => {
  class Ping {}
  class Price {
    cents = 5;
    format = (): string => String(this.cents);
  }
  const tags = Object.assign(new Set(['a']), { toJSON: () => ['a'] });
  const value = [new Ping(), new Price(), tags, new Date(0), Buffer.of(1), { unset: undefined }, undefined];
  expect(losslessJson(value)).toBe(JSON.stringify(value));
});

test('an integer keeps its value, also if a number prints its digits', async () => {
  const near = fc
    .tuple(fc.integer({ min: 52, max: 70 }), fc.bigInt(-3n, 3n))
    .map(([bits, by]) => 2n ** BigInt(bits) + by);
  const printed = fc.double({ min: 2 ** 53, max: 1e20, noNaN: true }).map((number) => BigInt(String(number)));
  await fc.assert(
    fc.property(fc.oneof(near, printed), fc.constantFrom(1n, -1n), (size, sign) => {
      const id = size * sign;
      expect(asRecord({ id })).toStrictEqual({ id: size < 2n ** 53n ? Number(id) : id });
    }),
    SEEDED,
  );
});

test('a large number is read as a bigint, from which Number() restores it', () => {
  for (const number of [2 ** 53, 2 ** 63, -1.2345e20]) {
    expect([typeof asRecord(number), Number(asRecord(number))]).toEqual(['bigint', number]);
    expect(() => json(z.number()).checkValue!(number)).toThrow('as a bigint');
  }
});

test('a runtime without the source text of JSON refuses only long integers, and says what it lacks', () => {
  const descriptor = Object.getOwnPropertyDescriptor(JSON, 'rawJSON')!;
  onTestFinished(() => void Object.defineProperty(JSON, 'rawJSON', descriptor));
  Reflect.deleteProperty(JSON, 'rawJSON');
  const read = (text: string): unknown => codec.decodeValue(Buffer.from(text), {} as never);
  const plain = '[6.02e23, 0.30000000000000004, 9007199254740991, 90071992547409930.5, "\\" 9007199254740993"]';
  expect(read(plain)).toStrictEqual(JSON.parse(plain));
  expect(() => read('["\\\\", -9007199254740993]')).toThrow('JSON.rawJSON()');
});

test('only an integer of 2^53 or more becomes a bigint', () => {
  const same = '[9007199254740991, -9007199254740991, 0.12345678901234567891, 1e300, "\\":9007199254740993"]';
  expect(parseExact(same)).toStrictEqual(JSON.parse(same));
  expect(parseExact('[1, 0.5, 9007199254740993, ""]')).toStrictEqual([1, 0.5, 9007199254740993n, '']);
  expect(parseExact('-9007199254740993')).toBe(-9007199254740993n);
  expect(Object.entries(parseExact('{"__proto__":9007199254740993}') as object)).toEqual([
    ['__proto__', 9007199254740993n],
  ]);
});

test('a deeply nested value is exact, or refused if it is too deep for that', () => {
  const nested = (depth: number, leaf: string): string => '['.repeat(depth) + leaf + ']'.repeat(depth);
  expect(stringifyExact(parseExact(nested(200, '9007199254740993')))).toBe(nested(200, '9007199254740993'));
  expect(parseExact(nested(50_000, '7'))).toHaveLength(1);
  expect(() => parseExact(nested(50_000, '9007199254740993'))).toThrow('nested too deeply');
});

test('a schema checks a bigint as its readers get it', () => {
  expect(json(z.object({ id: z.coerce.bigint() })).checkValue!({ id: 5n })).toBeUndefined();
  const strict = json(z.object({ id: z.bigint() }));
  expect(strict.checkValue!({ id: 9007199254740993n })).toBeUndefined();
  expect(() => strict.checkValue!({ id: 5n })).toThrow('readers would reject the value');
});
