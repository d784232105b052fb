import { expect, test } from 'vitest';
import { decodeStored, encodeStored } from '../../../src/client/queue/stored-value.ts';

const again = (result: unknown): unknown => (decodeStored(encodeStored({ result })) as { result: unknown }).result;
const jsonOf = (bytes: Uint8Array): unknown => JSON.parse(new TextDecoder().decode(bytes));

test.each<[string, unknown]>([
  ['a Buffer', Buffer.from('some text').subarray(5)],
  ['a Uint8Array', Uint8Array.of(1, 255)],
  ['a part of a Float32Array', Float32Array.of(1, 0.5, 0.25).subarray(1)],
  ['a BigInt64Array', BigInt64Array.of(-1n)],
  ['a DataView', new DataView(Uint8Array.of(1, 2).buffer)],
  ['bigints', [1n, -(2n ** 70n), new Map([[1n, new Set([2n])]])]],
  ['numbers that are not finite', [Number.NaN, Number.NEGATIVE_INFINITY]],
  ['empty collections', [new Map(), {}, new Set()]],
  ['nested collections', { b: {}, 7: new Map([[{ id: new Set([1]) }, [new Date(5), new Map([[1, undefined]])]]]) }],
  ['fields that look like tags', { $collections: { 1: 2 }, $type: 'Buffer', $bytes: 'aGk=', set: new Set(['a']) }],
])('%s comes back as it was', (_, value) => {
  expect(again(value)).toStrictEqual(value);
});

test('an instance of another class is a plain object', () => {
  class Price {
    cents = 5;
  }
  expect(again(new Price())).toStrictEqual({ cents: 5 });
});

test('a subclass of Map that iterates over its values keeps its entries', () => {
  class Names extends Map<number, string> {}
  Object.assign(Names.prototype, { [Symbol.iterator]: Map.prototype.values });
  expect(again(new Names([[1, 'ann']]))).toStrictEqual(new Map([[1, 'ann']]));
});

test('the exact types stand beside the plain form that 0.3.0 stored', () => {
  const entry = { result: [Buffer.from('hi'), new Map([['a', 1]])] };
  expect(jsonOf(encodeStored(entry))).toEqual({
    result: [{ $bytes: 'aGk=', $type: 'Buffer' }, {}],
    $collections: { 2: { kind: 'Map', items: [['a', 1]] } },
  });
  const old = Buffer.from('{"result":[{"$bytes":"aGk="},{}]}');
  expect(decodeStored(old)).toStrictEqual({ result: [Uint8Array.of(104, 105), {}] });
});

test('an error keeps its name, message, stack, cause and fields', () => {
  class Declined extends Error {
    override name = 'Declined';
    card = { last: new Set(['4242']), cents: 5n };
  }
  const error = new Declined('no funds', { cause: new AggregateError([new TypeError('inner')], 'all failed') });
  const [copy, after] = again([error, new Set([1])]) as [Declined, unknown];
  expect(copy).toBeInstanceOf(Error);
  expect([copy.name, copy.message, copy.stack]).toEqual(['Declined', 'no funds', error.stack]);
  expect({ ...copy }).toStrictEqual({ ...error });
  expect((copy.cause as AggregateError).errors[0]).toBeInstanceOf(TypeError);
  expect(after).toStrictEqual(new Set([1]));
  expect(again(new DOMException('late', 'TimeoutError'))).toMatchObject({ name: 'TimeoutError', code: 23 });
});

test("an HTTP client's error is refused, so that the credentials of its request are not stored", () => {
  const config = { auth: { password: 'secret' }, validateStatus: () => true };
  const error = Object.assign(new Error('status 402'), { config, toJSON: () => config });
  expect(() => again(error)).toThrow('result.config.validateStatus is a function');
  expect(() => again(new Error('failed', { cause: new Response() }))).toThrow(
    'result.cause is an instance of Response',
  );
});

test('what cannot be stored is refused with its path', () => {
  class Money {
    readonly #cents = 5;
    get cents(): number {
      return this.#cents;
    }
  }
  const circle: unknown[] = [];
  circle.push(circle);
  expect(() => again({ all: [new Money()] })).toThrow('result.all[0] is an instance of Money');
  expect(() => again(new Response('a'))).toThrow('result is an instance of Response');
  expect(() => again({ sent: Promise.resolve() })).toThrow('result.sent is an instance of Promise');
  expect(() => again(new Map([[1, () => 1]]))).toThrow('is a function');
  expect(() => again(circle)).toThrow('result[0] is a circular reference');
});
