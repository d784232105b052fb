/** Every way to resume at a cursor. Each reads `count` values of the topic `orders`, or of its stream `s`. */
import { expect } from 'vitest';
import { type Client, type LogError, utf8 } from '../../../src/client/index.ts';
import { logdrive } from '../../support/command.ts';

export interface Place {
  readonly client: Client;
  /** The node's host and port. */
  readonly address: string;
}

interface Read {
  readonly values: readonly string[];
  readonly cursor: string | undefined;
}

type Records = AsyncIterable<{ readonly value: string }> & { readonly cursor?: string | undefined };

export async function take(records: Records, count: number): Promise<Read> {
  const values: string[] = [];
  for await (const { value } of records) if (values.push(value) === count) break;
  return { values, cursor: records.cursor };
}

async function get(address: string, path: string, headers: Record<string, string> = {}): Promise<Response> {
  const response = await fetch(`http://${address}/v1/topics/orders/${path}`, { headers });
  if (response.ok) return response;
  const details = (await response.json()) as { readonly code: string };
  throw Object.assign(new Error(JSON.stringify(details)), { code: details.code, details });
}

async function page(address: string, path: string): Promise<Read> {
  const { records, cursor } = (await (await get(address, path)).json()) as {
    records: { value: string }[];
    cursor: string;
  };
  return { values: records.map(({ value }) => value), cursor };
}

/** Reads server-sent events. The cursor is the id of the last one. */
export async function events(address: string, path: string, id: string | undefined, count: number): Promise<Read> {
  const { body } = await get(address, path, { accept: 'text/event-stream', ...(id && { 'last-event-id': id }) });
  let text = '';
  for await (const chunk of body!) {
    text += Buffer.from(chunk).toString();
    const found = [...text.matchAll(/id: (.*)\ndata: (.*)\n\n/g)].slice(0, count);
    if (found.length === count)
      return { values: found.map(([, , data]) => JSON.parse(data!).value), cursor: found.at(-1)![1] };
  }
  throw new Error(`the events ended: ${text}`);
}

async function command(words: readonly string[], address: string, count: number, from = 'earliest'): Promise<Read> {
  const { code, stdout, stderr } = await logdrive([...words, '--server', address, '--from', from, '-n', `${count}`]);
  if (code === 0) return { values: stdout.toString().trim().split('\n'), cursor: /^cursor: (.*)/m.exec(stderr)![1] };
  const [, offset, resumeFrom] = /Resume at offset (\d+).*--from (\S+)/.exec(stderr) ?? [];
  const details = offset === undefined ? {} : { resumeOffset: Number(offset), resumeFrom };
  throw Object.assign(new Error(stderr), { code: /STALE_TOKEN/.exec(stderr)?.[0], details });
}

export const WAYS: Readonly<Record<string, (place: Place, from: string | undefined, count: number) => Promise<Read>>> =
  {
    'subscribe()': ({ client }, from, count) => take(client.topic('orders', utf8).subscribe({ from }), count),
    'read()': async ({ client }, from, maxRecords) => {
      const { records, cursor } = await client.topic('orders', utf8).read({ from, maxRecords, level: 'linearizable' });
      return { values: records.map(({ value }) => value), cursor };
    },
    'a followed stream': ({ client }, from, count) =>
      take(client.topic('orders', utf8).stream('s').read({ from }), count),
    'a stream': ({ client }, from, count) =>
      take(client.topic('orders', utf8).stream('s').read({ from, follow: false }), count),
    'HTTP pages': ({ address }, from = 'earliest', count) =>
      page(address, `records?from=${from}&limit=${count}&level=linearizable`),
    'HTTP pages of a stream': ({ address }, from = 'earliest', count) =>
      page(address, `streams/s?from=${from}&limit=${count}`),
    events: ({ address }, from, count) => events(address, 'records?from=earliest', from, count),
    'events of a stream': ({ address }, from, count) => events(address, 'streams/s?from=earliest', from, count),
    consume: ({ address }, from, count) => command(['consume', 'orders'], address, count, from),
    'stream read': ({ address }, from, count) => command(['stream', 'read', 'orders', 's'], address, count, from),
  };

export function failure(promise: Promise<unknown>): Promise<LogError> {
  return promise.then(
    (result) => expect.unreachable(`continued with ${JSON.stringify(result)}`),
    (error) => error,
  );
}

export function forkAt(resumeOffset: number): object {
  return { code: 'STALE_TOKEN', details: { resumeOffset } };
}
