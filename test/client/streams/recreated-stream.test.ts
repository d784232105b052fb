/** A stream is deleted and created again while its reader is away. */
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { Fetch } from '../../../src/broker/reads/fetch.ts';
import { LocalReader } from '../../../src/broker/reads/readers.ts';
import { type Stream, utf8 } from '../../../src/client/index.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

let broker: TestBroker;
let stream: Stream<string>;

beforeEach(async () => {
  broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'chats', streams: true });
  stream = client.topic('chats', utf8).stream('chat');
  await stream.append('old');
});
afterEach(() => broker.stop());

async function recreate(): Promise<void> {
  await stream.delete();
  await stream.append('new', { close: true });
}

async function valuesOf(records: AsyncIterable<{ readonly value: string }>): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of records) values.push(value);
  return values;
}

/** Ends the next subscription after this many reads, as a lost connection would. */
function disconnectAfter(reads: number): void {
  const { next } = LocalReader.prototype;
  let count = 0;
  vi.spyOn(LocalReader.prototype, 'follow').mockReturnValue(undefined);
  vi.spyOn(LocalReader.prototype, 'next').mockImplementation(function (this: LocalReader, ...given) {
    return count++ === reads ? Promise.reject(new LogError('NO_LEADER')) : next.apply(this, given);
  });
  onTestFinished(() => void vi.restoreAllMocks());
}

test('a follower that reconnects ends, like one that stayed connected', async () => {
  disconnectAfter(1);
  const { subscribe } = Fetch.prototype;
  const subscribed = vi.spyOn(Fetch.prototype, 'subscribe');
  subscribed.mockImplementation(async function (this: Fetch, ...given) {
    if (subscribed.mock.calls.length === 2) await recreate();
    return await subscribe.apply(this, given);
  });
  expect(await valuesOf(stream.read())).toEqual(['old']);
  expect(subscribed).toHaveBeenCalledTimes(2);
});

test('a follower of the new stream that reconnects before its first record does not get the old deletion', async () => {
  await recreate();
  disconnectAfter(0);
  expect(await valuesOf(stream.read())).toEqual(['new']);
});

test.each([true, false])('a cursor stays with its stream, and an offset does not; follow: %s', async (follow) => {
  const before = stream.read({ follow: false });
  await valuesOf(before);
  await recreate();
  expect(await valuesOf(stream.read({ from: before.cursor, follow }))).toEqual([]);
  expect(await valuesOf(stream.read({ after: 0, follow }))).toEqual(['new']);
});

test.each([true, false])('fold() fails if its stream is deleted meanwhile; recreated: %s', async (isNew) => {
  // These values fill more than one page.
  for (let count = 0; count < 4; count++) await stream.append('x'.repeat(400_000));
  const { read } = Fetch.prototype;
  const reads = vi.spyOn(Fetch.prototype, 'read');
  reads.mockImplementation(async function (this: Fetch, ...given) {
    if (reads.mock.calls.length === 2) await (isNew ? recreate() : stream.delete());
    return await read.apply(this, given);
  });
  onTestFinished(() => void vi.restoreAllMocks());
  const fold = () => stream.fold((all, value) => all.add(value.slice(0, 3)), new Set<string>());
  await expect(fold()).rejects.toMatchObject({ code: 'TRIMMED' });
  expect([...(await fold()).state]).toEqual(isNew ? ['new'] : []);
});

test('a read without follow ends at the deletion, even if the new stream grows meanwhile', async () => {
  const before = stream.read({ follow: false });
  await valuesOf(before);
  await stream.delete();
  await stream.append('first');
  const { readStream } = Reads.prototype;
  vi.spyOn(Reads.prototype, 'readStream').mockImplementationOnce(async function (this: Reads, ...given) {
    const outcome = await readStream.apply(this, given);
    await stream.append('second');
    return outcome;
  });
  onTestFinished(() => void vi.restoreAllMocks());
  expect(await valuesOf(stream.read({ from: before.cursor, follow: false }))).toEqual([]);
});
