/** Jobs must not wait for their failed attempts while these cannot be stored. */
import { expect, test } from 'vitest';
import { AttemptWriter } from '../../../src/features/queues/attempts/writer.ts';
import { LogError, type NewRecord } from '../../../src/protocol/index.ts';
import { World } from '../../client/support/world.ts';

const WAIT_MS = 1_000;

function writerWith(append: () => Promise<void>) {
  const world = new World();
  const counts = { stored: 0, dropped: 0, resumed: 0 };
  const writer = new AttemptWriter({
    env: world.platform,
    append: async ({ length }) => {
      await append();
      counts.stored += length;
    },
    onDropped: (records) => {
      counts.dropped += records;
    },
  });
  const write = (count = 1, bytes = 10): void => {
    const records = new Array<NewRecord>(count).fill({ value: new Uint8Array(bytes) });
    void writer.write(records, WAIT_MS).then(() => {
      counts.resumed += 1;
    });
  };
  return { world, counts, writer, write };
}

test('while a write hangs, only the first second of settlements waits, and the buffer is limited', async () => {
  const { world, counts, write } = writerWith(() => new Promise(() => undefined));
  write();
  await world.advance(WAIT_MS - 1);
  expect(counts.resumed).toBe(0);
  await world.advance(1);
  write(40, 1024 ** 2);
  await world.advance(0);
  expect(counts).toEqual({ stored: 0, dropped: 8, resumed: 2 });
});

test('a failed write is repeated for a minute, and nobody waits meanwhile', async () => {
  let isFull = true;
  const { world, counts, writer, write } = writerWith(async () => {
    if (isFull) throw new LogError('STORAGE_FULL');
  });
  write();
  await world.advance(30_000);
  write(2);
  await world.advance(0);
  expect(counts).toEqual({ stored: 0, dropped: 0, resumed: 2 });
  await world.advance(30_000);
  writer.tick();
  await world.advance(0);
  expect(counts).toMatchObject({ stored: 0, dropped: 1 });
  isFull = false;
  writer.tick();
  await world.advance(0);
  expect(counts).toMatchObject({ stored: 2, dropped: 1 });
});
