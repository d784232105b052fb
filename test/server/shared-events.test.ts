/** Responses with server-sent events share their text at the tail, as far as their event ids are the same. */
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { LocalReader } from '../../src/broker/reads/readers.ts';
import { parseCursor } from '../../src/protocol/index.ts';
import { eventually } from '../support/eventually.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

beforeAll(async () => {
  await startNode();
  await call('POST /v1/topics', { name: 'feed', partitions: 2 });
  await call('POST /v1/topics', { name: 'chats', streams: true });
});
afterEach(() => void vi.restoreAllMocks());
afterAll(closeAll);

async function listen(path: string): Promise<{ text: string; isOver: boolean }> {
  const stop = new AbortController();
  closeLater(async () => stop.abort());
  const { body } = await fetch(node.httpUrl + path, { headers: { accept: 'text/event-stream' }, signal: stop.signal });
  const events = { text: '', isOver: false };
  const read = async (): Promise<void> => {
    for await (const chunk of body!) events.text += Buffer.from(chunk).toString();
    events.isOver = true;
  };
  read().catch((error) => expect(stop.signal.aborted, `${error}`).toBe(true));
  return events;
}

const fieldsOf = (text: string, name: string): string[] =>
  [...text.matchAll(new RegExp(`^${name}: (.*)$`, 'gm'))].map(([, value]) => value!);

const offsetsIn = (id: string): string => [...parseCursor(id).values()].map(({ offset }) => offset).join();

/** Opens two responses for each path, and returns what `append` makes them send. */
async function eventsOf(paths: readonly string[], append: () => Promise<unknown>) {
  const responses = await Promise.all([...paths, ...paths].map(listen));
  await append();
  await eventually(() => responses.every(({ text }) => text.includes('"last"')), { what: 'the last record' });
  return responses;
}

test('responses with other partitions get their own ids', async () => {
  const paths = ['partition=0&offset=latest', 'offset=latest', 'from=latest'].map(
    (query) => `/v1/topics/feed/records?${query}`,
  );
  const append = async (): Promise<void> => {
    await call('POST /v1/topics/feed/records?partition=0', { records: [{ value: 'a' }, { value: 'b' }] });
    await call('POST /v1/topics/feed/records?partition=0', { records: [{ value: 'last' }] });
  };
  const ownReads = vi.spyOn(LocalReader.prototype, 'next');
  const shared = await eventsOf(paths, append);
  expect(ownReads).not.toHaveBeenCalled();
  const [one, both, cursors, ...twins] = shared.map(({ text }) => fieldsOf(text, 'id'));
  expect(cursors).toEqual(both);
  expect([one!.map(offsetsIn), both!.map(offsetsIn)]).toEqual([
    ['0', '1', '2', '3'],
    ['0,0', '1,0', '2,0', '3,0'],
  ]);
  expect(twins).toEqual([one, both, cursors]);
  const resumed = await listen(`/v1/topics/feed/records?from=${cursors![1]}`);
  await eventually(() => resumed.text.includes('"last"'), { what: 'the records after the cursor' });
  expect(fieldsOf(resumed.text, 'id').slice(1)).toEqual(cursors!.slice(2));
  expect(fieldsOf(resumed.text, 'data')).toEqual(fieldsOf(shared[0]!.text, 'data').slice(1));
});

test('every response of a stream ends with its close', async () => {
  const path = '/v1/topics/chats/streams/room';
  const responses = await eventsOf([path, `${path}?from=latest`], async () => {
    await call(`POST ${path}`, { records: [{ value: 'a' }] });
    await call(`POST ${path}?close=true`, { records: [{ value: 'last' }] });
  });
  await eventually(() => responses.every(({ isOver }) => isOver), { what: 'the ends' });
  for (const { text } of responses) {
    expect(fieldsOf(text, 'data').map((data) => JSON.parse(data).value)).toEqual(['a', 'last', undefined]);
    expect(fieldsOf(text, 'event')).toEqual(['close']);
  }
  expect(fieldsOf(responses[0]!.text, 'id').map(offsetsIn)).toEqual(['1', '2', '3']);
  expect(fieldsOf(responses[1]!.text, 'id').map(offsetsIn)).toEqual(['0', '1', '2', '3']);
});
