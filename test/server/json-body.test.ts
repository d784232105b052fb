/** A body past a limit is refused before it is parsed or converted. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { recordOfJson } from '../../src/base/record-json.ts';
import { createBroker } from '../../src/index.ts';
import { jsonElements } from '../../src/server/durable-streams/json-elements.ts';
import { recordsOfJson } from '../../src/server/http/append.ts';

const headersOf = (count: number, value: unknown = ''): object =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`h${at}`, value]));

test.each([
  ['headers', recordsOfJson, () => JSON.stringify({ records: [{ value: 'a\\', headers: headersOf(60_000) }] })],
  ['empty records', recordsOfJson, () => `{"records":[${'{},'.repeat(500_000)}{}]}`],
  ['nested lists', recordsOfJson, () => `${'['.repeat(300_000)}${']'.repeat(300_000)}`],
  ['messages', jsonElements, () => `[${'0,'.repeat(100_000)}0]`],
  ['bytes of messages', jsonElements, () => `[[${'{},'.repeat(1_500_000)}{}]]`],
])('a body with too many %s is not parsed', (_, read, text) => {
  const body = Buffer.from(text());
  const parse = vi.spyOn(JSON, 'parse');
  onTestFinished(() => parse.mockRestore());
  expect(() => read(body)).toThrow(expect.objectContaining({ code: 'TOO_LARGE' }));
  expect(parse).not.toHaveBeenCalled();
});

test('a full batch is accepted, and the text of its values does not count as structure', () => {
  const records = Array.from({ length: 100_000 }, () => ({ value: '"[{:\\', headers: [{ key: 'a', value: '' }] }));
  expect(recordsOfJson(Buffer.from(JSON.stringify({ records })))).toHaveLength(100_000);
});

test('headers are counted before they are converted, unless the record was read from a topic', () => {
  for (const headers of [headersOf(65, 7), Array(65).fill(7)]) {
    expect(() => recordOfJson({ value: '', headers })).toThrow('at most 64 headers, not 65');
  }
  expect(recordOfJson({ offset: 0, value: '', headers: headersOf(65) }).headers).toHaveLength(65);
});

test('an answer that fits in a record may have any number of members', async () => {
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0' });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const url = new URL('/v1/topics/missing/queues/mails/answers', broker.url!.replace('ws:', 'http:'));
  const statusOf = async (members: number): Promise<number> => {
    const body = JSON.stringify({ job: '0-0', name: 'prices', value: headersOf(members) });
    return (await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body })).status;
  };
  expect([await statusOf(80_000), await statusOf(100_000)]).toEqual([404, 413]);
});
