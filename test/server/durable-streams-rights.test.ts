/** Which rights on the topic the requests under /v1/stream need. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { crc32cPortable, decodeRecords, encodeRecordBatch, MARKER_HEADER } from '../../src/protocol/index.ts';
import { eventually } from '../support/eventually.ts';
import { closeAll } from './support/closing.ts';
import { node, startNode } from './support/real-node.ts';

const RIGHTS = ['append', 'read', 'manage', 'nothing'] as const;
const tokens = new Map<string, string>();

beforeAll(async () => {
  await startNode();
  const api = node.broker!;
  await api.run('createTopic', { name: 'streams', streams: true });
  for (const right of RIGHTS) {
    await api.run('setUser', {
      user: right,
      [right === 'nothing' ? 'read' : right]: [right === 'nothing' ? 'x' : '*'],
    });
    tokens.set(right, (await api.run('createToken', { user: right })).token);
  }
});
afterAll(closeAll);

async function send(user: string, method: string, body?: string): Promise<number> {
  const headers = { authorization: `Bearer ${tokens.get(user)}`, 'content-type': 'text/plain' };
  const url = `${node.httpUrl}/v1/stream/notes`;
  return (await fetch(url, { method, headers, ...(body !== undefined && { body }) })).status;
}

test.each([
  // To an unauthorized user the topic does not exist, and creating it needs a permission.
  ['PUT', 'append', 201, 403],
  ['POST', 'append', 204, 404],
  ['GET', 'read', 200, 404],
  ['DELETE', 'manage', 204, 404],
] as const)('%s needs the right to %s', async (method, needed, status, statusOfStranger) => {
  const body = method === 'POST' ? 'a' : undefined;
  for (const right of RIGHTS) {
    if (right === needed) continue;
    expect(await send(right, method, body), right).toBe(right === 'nothing' ? statusOfStranger : 403);
  }
  expect(await send(needed, method, body)).toBe(status);
});

test('a deletion is audited, as that of other streams', async () => {
  const api = node.broker!;
  const isAudited = async (): Promise<boolean> => {
    const start = { kind: 'offset', offset: 0 } as const;
    const found = await api.read({
      topic: { name: '.audit' },
      partition: 0,
      start,
      bytesMax: 1e6,
      waitMs: 0,
      level: 'any' as const,
    });
    const events = found.batches.flatMap((batch) => decodeRecords(batch)).map(({ value }) => `${Buffer.from(value)}`);
    return events.some((event) => /deleteStream.*notes/.test(event));
  };
  await eventually(isAudited, { what: 'the deletion in the audit' });
});

type Headers = Readonly<Record<string, string>>;

/** Appends a record with these headers to the stream "notes" as a user who may only append. */
async function appendAs(user: string, topic: string, headers: Headers, value = ''): Promise<unknown> {
  const record = {
    key: Buffer.from('notes'),
    value: Buffer.from(value),
    headers: Object.entries(headers).map(([key, text]) => ({ key, value: Buffer.from(text) })),
  };
  const batch = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
  const credential = { address: 'c:1', protocol: 'http', token: tokens.get(user)!, isForwarded: false } as const;
  const caller = await node.broker!.login(credential);
  return await caller.append({ topic: { name: topic }, partition: 0, batch, producer: undefined, redirect: false });
}

test.each([
  ...['delete', 'trim', 'clear', 'create', 'fork', 'touch', 'sequence', 'gone', 'any'].map((marker) => ({
    [MARKER_HEADER]: marker,
  })),
  { [MARKER_HEADER]: 'close', 'stream-gone': 'true' },
])('a marker %o needs the right to manage', async (headers) => {
  await expect(appendAs('append', 'streams', headers)).rejects.toMatchObject({ code: 'FORBIDDEN' });
});

test('stream markers on a record with a value are ignored', async () => {
  expect(await send('append', 'PUT')).toBe(201);
  expect(await send('append', 'POST', 'a')).toBe(204);
  const headers = { 'stream-gone': 'true', 'stream-ttl': '0', [MARKER_HEADER]: 'delete' };
  await appendAs('append', 'streams', headers, 'b');
  expect(await send('read', 'GET')).toBe(200);
  expect(await send('append', 'PUT')).toBe(200);
  await appendAs('append', 'streams', { [MARKER_HEADER]: 'close' });
  expect(await send('append', 'POST', 'c')).toBe(409);
  expect(await send('manage', 'DELETE')).toBe(204);
});

test('only markers that delete need more in a topic without streams', async () => {
  await node.broker!.run('createTopic', { name: 'copies' });
  await appendAs('append', 'copies', { [MARKER_HEADER]: 'create' });
  await expect(appendAs('append', 'copies', { [MARKER_HEADER]: 'delete' })).rejects.toMatchObject({
    code: 'FORBIDDEN',
  });
});

test('headers of dead letters are left out where only nodes write them', async () => {
  const api = node.broker!;
  await api.run('createTopic', { name: 'jobs' });
  const marks = ['logdrive-dead', 'logdrive-origin', 'logdrive-queue'];
  const headers = { a: '1', ...Object.fromEntries(marks.map((mark) => [mark, 'x'])), b: '2' };
  /** The names of the headers that the record has then. */
  const kept = async (user: string, topic: string): Promise<readonly string[]> => {
    const { baseOffset: offset } = (await appendAs(user, topic, headers, 'copied along')) as { baseOffset: number };
    const where = { topic: { name: topic }, partition: 0, bytesMax: 10_000, waitMs: 0, level: 'linearizable' } as const;
    const { batches } = await api.read({ ...where, start: { kind: 'offset', offset } });
    const [record] = decodeRecords(batches[0]!);
    expect(record!.timestampMs).toBe(1);
    expect([record!.key!, record!.value].map((text) => Buffer.from(text).toString())).toEqual([
      'notes',
      'copied along',
    ]);
    return record!.headers.map(({ key }) => key);
  };
  expect(await kept('append', 'jobs')).toEqual(['a', ...marks, 'b']);
  await api.run('createQueue', { topic: 'jobs', queue: 'send' });
  // As a program does that sends dead letters back by itself.
  expect(await kept('append', 'jobs')).toEqual(['a', 'logdrive-dead', 'b']);
  expect(await kept('append', 'jobs.dead')).toEqual(['a', 'logdrive-origin', 'logdrive-queue', 'b']);
  await api.run('setUser', { user: 'both', append: ['*'], manage: ['*'] });
  tokens.set('both', (await api.run('createToken', { user: 'both' })).token);
  expect(await kept('both', 'jobs')).toEqual(['a', ...marks, 'b']);
});
