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

test('an error is refused, because it would lose its class, and its toJSON() can hold credentials', () => {
  class Declined extends Error {
    toJSON = () => ({ password: 'secret' });
  }
  expect(() => again(new Declined())).toThrow('result is an instance of Declined');
  expect(() => again([{ reason: new TypeError('no') }])).toThrow('result[0].reason is an instance of TypeError');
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
