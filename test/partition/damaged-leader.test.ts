/** A leader cannot replicate past an entry that it cannot read, but a majority may be able to commit without it. */
import { expect, test } from 'vitest';
import { ModelDisk } from '../support/model-disk.ts';
import { Replica } from './support/replica.ts';

test('a leader steps down if a follower needs a damaged entry that no peer supplies', async () => {
  const disk = new ModelDisk();
  const unsupplied = { entry: undefined, unreachable: ['n3'], isTrimmed: false };
  const replica = await Replica.open({
    disk,
    segmentBytes: 8_192,
    cacheBytesMax: 0,
    fetchEntry: async () => unsupplied,
  });
  await replica.lead();
  // The second entry seals the segment. Damage to the active segment would take the leader's vote anyway.
  for (const value of ['one'.padEnd(9_000), 'two']) {
    void replica.append([value]);
    await replica.settle(50);
    replica.ack('n3');
    await replica.settle(50);
  }
  const positionIn = (path: string): number => Buffer.from(disk.peek(path)).indexOf('one ');
  const segment = disk.files().find((path) => positionIn(path) >= 0)!;
  disk.damage(segment, (bytes) => bytes.with(positionIn(segment), 0));
  expect(replica.partition.role).toBe('leader');

  replica.ack('n2', 1);
  await replica.settle(50);
  expect(replica.partition.status.damage).toMatchObject([{ firstIndex: 2 }]);
  expect(replica.partition.role).toBe('follower');
});
