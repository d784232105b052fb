/** Conditional appends to a stream whose first record lies too far back for its row in the index. */
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { Streams } from '../../../src/features/streams/streams.ts';
import { StreamIndex } from '../../../src/partition/streams/stream-index.ts';
import { crc32cPortable, encodeRecordBatch, MARKER_HEADER, type NewRecord } from '../../../src/protocol/index.ts';
import { PRODUCER, started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';

afterEach(crashAll);

const ANN = { topic: 'chats', stream: 'ann' };
const PLAIN = { key: Buffer.from('ann'), value: Buffer.from('value') };
const CREATE = { ...PLAIN, value: Buffer.of(), headers: [{ key: MARKER_HEADER, value: Buffer.from('create') }] };

/** Starts a node with a Durable Stream that begins at offset 1, in a log that was never trimmed. */
async function distantStream() {
  const cluster = await started(['n1']);
  const broker = cluster.broker('n1');
  const append = (record: NewRecord, sequence?: number) => {
    const batch = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
    const producer = sequence === undefined ? undefined : { id: PRODUCER, epoch: 0, sequence };
    const request = { topic: { name: 'chats' }, partition: 0, batch, producer, redirect: false };
    return cluster.wait(broker.append({ ...request, sequencedStream: 'ann' }));
  };
  await cluster.wait(broker.run('createTopic', { name: 'chats', streams: true }));
  await append({ ...PLAIN, key: Buffer.from('bob') });
  await append(CREATE);
  await append(PLAIN, 0);
  // The index reports 0 for a start that lies about 2^32 or more offsets before the last record.
  const { row } = StreamIndex.prototype;
  const far = vi.spyOn(StreamIndex.prototype, 'row').mockImplementation(function (this: StreamIndex, ...args) {
    const found = row.apply(this, args);
    return found && { ...found, first: 0 };
  });
  onTestFinished(() => far.mockRestore());
  expect(await cluster.wait(broker.streamEnds('chats', 'ann'))).toMatchObject({ began: 1 });
  return { cluster, broker, append };
}

test('the stream can be closed', async () => {
  const { cluster, broker } = await distantStream();
  const { mark } = Streams.prototype;
  const marks = vi.spyOn(Streams.prototype, 'mark').mockImplementationOnce(mark);
  marks.mockRejectedValue(new Error('The close marker was refused, and would be retried forever.'));
  onTestFinished(() => marks.mockRestore());
  expect(await cluster.wait(broker.run('closeStream', ANN))).toMatchObject({ isClosed: true });
});

test('its producer can continue', async () => {
  const { append } = await distantStream();
  expect(await append(PLAIN, 1)).toMatchObject({ baseOffset: 3, isDuplicate: false });
  expect(await append(PLAIN, 1)).toMatchObject({ baseOffset: 3, isDuplicate: true });
});
