import { describe, expect, test, vi } from 'vitest';
import { captureError, ERROR_BYTES_MAX, formatError, summarizeError } from '../../src/base/error-info.ts';

const refused = (host: string): Error =>
  Object.assign(new Error(`connect ECONNREFUSED ${host}`), { code: 'ECONNREFUSED' });
const summaryOf = (thrown: unknown): string => summarizeError(captureError(thrown));
const bytesOf = (value: unknown): number => Buffer.byteLength(JSON.stringify(value));

function chainOf(length: number, message: string): Error {
  return new Error(message, length > 1 ? { cause: chainOf(length - 1, message) } : {});
}

describe('a captured error', () => {
  test('keeps names, codes, stacks, causes and members', () => {
    const thrown = new TypeError('fetch failed', { cause: new AggregateError([refused('a'), refused('b')]) });
    const info = captureError(thrown);
    expect(info).toMatchObject({
      name: 'TypeError',
      message: 'fetch failed',
      stack: thrown.stack,
      cause: { name: 'AggregateError', errors: [{ code: 'ECONNREFUSED' }, { message: 'connect ECONNREFUSED b' }] },
    });
    expect(JSON.stringify(info)).not.toContain('truncated');
    expect(summarizeError(info)).toBe('fetch failed: connect ECONNREFUSED a; connect ECONNREFUSED b');
    expect(formatError(info).replaceAll(/(: )?\n +at .*/g, '')).toBe(
      'TypeError: fetch failed\nCaused by: AggregateError\n' +
        '  [1] Error: connect ECONNREFUSED a\n  [2] Error: connect ECONNREFUSED b',
    );
  });

  test('does not repeat a message that a wrapper quotes', () => {
    const cause = new Error('upload failed', { cause: new RangeError('file too large') });
    expect(summaryOf(new Error('upload failed', { cause }))).toBe('upload failed: file too large');
    expect(summaryOf(new Error('payout: upload failed', { cause }))).toBe('payout: upload failed: file too large');
    expect(summaryOf(new Error('payout', { cause }))).toBe('payout: upload failed: file too large');
  });

  test('describes values that are not errors', () => {
    const circular: Record<string, unknown> = { id: 1n };
    circular.self = circular;
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const values = ['text', 7, undefined, null, Symbol('s'), Object.create(null), [1], { toString: () => 'own' }];
    expect(values.map(summaryOf)).toEqual(['text', '7', 'undefined', 'null', 'Symbol(s)', '{}', '[1]', 'own']);
    expect(summaryOf({ status: 402, message: 'card declined' })).toBe('{"status":402,"message":"card declined"}');
    expect(summaryOf(circular)).toBe('{"id":"1","self":{"id":"1","self":{"id":"1","self":"…"}}}');
    expect(summaryOf(proxy)).toBe('an object that cannot be read');
    expect(summaryOf(new RangeError())).toBe('RangeError');
  });

  test('leaves out credentials, and the request that a library attaches to its error', () => {
    const request = { headers: { Authorization: 'Bearer abc' } };
    expect(summaryOf({ request })).toBe('{"request":{"headers":{"Authorization":"(hidden)"}}}');
    expect(JSON.stringify(captureError(Object.assign(new Error('no'), { request })))).not.toContain('headers');
  });

  test('does not repeat a cause that the message quotes, or that refers back', () => {
    const outer = new Error('no answer: timeout', { cause: new Error('timeout') });
    (outer.cause as Error).cause = outer;
    expect(summaryOf(outer)).toBe('no answer: timeout');
    expect(captureError(outer).cause).not.toHaveProperty('cause');
  });

  test('keeps both ends of a long stack, and marks the cut', () => {
    const info = captureError({ name: 'KeyError', message: 'id', stack: `first\n${'frame\n'.repeat(9_000)}last` });
    expect(info).toMatchObject({ message: 'id', truncated: true });
    expect(info.stack).toMatch(/^first\n.{5000,}\[… \d+ characters cut …\].{5000,}last$/s);
  });

  test('marks causes and members that were left out', () => {
    expect(formatError(captureError(chainOf(100, 'deep')))).toContain('cut …]');
    const many = captureError(new AggregateError(Array.from({ length: 1_000 }, (_, at) => `e${at}`)));
    expect([many.errors?.length, many.truncated]).toEqual([8, true]);
  });

  test.each(['x', '\0', '€'])('is serialized at most three times while strings of %j are cut', (character) => {
    const member = { message: character.repeat(60), cause: { message: 'no', stack: character.repeat(400) } };
    const stringify = vi.spyOn(JSON, 'stringify');
    const info = captureError({ message: 'all failed', errors: Array(8).fill(member) }, 2_000);
    const { length } = stringify.mock.calls;
    stringify.mockRestore();
    expect(length).toBeLessThanOrEqual(3);
    expect(bytesOf(info)).toBeGreaterThan(700);
  });

  test.each([512, 2_000, ERROR_BYTES_MAX])('fits into %i bytes, and is the same when captured again', (bytesMax) => {
    const long = (character: string): string => character.repeat(50_000);
    const everyField = { name: long('\0'), message: long('\0'), code: long('\0'), stack: long('\0') };
    for (const thrown of [chainOf(100, long('😀')), chainOf(3, long('\ud800')), everyField, long('x'), refused('a')]) {
      const info = captureError(thrown, bytesMax);
      expect(bytesOf(info)).toBeLessThanOrEqual(bytesMax);
      expect(JSON.stringify(info)).not.toMatch(/\\ud[89a-f]/);
      expect(captureError(JSON.parse(JSON.stringify(info)), bytesMax)).toEqual(info);
    }
  });
});
