/**
 * A leader with a full disk must not append, because that would be fatal. It refuses batches, control entries and
 * membership changes. The second entry of a membership change, which the core creates, waits for space.
 */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { StorageError } from '../../storage/index.ts';
import { FaultyDisk } from '../broker/support/faulty-disk.ts';
import { Replica } from './support/replica.ts';

const opened: Replica[] = [];

afterEach(async () => {
  for (const replica of opened.splice(0)) await replica.close();
});

/** Longer than the retry interval of a full log. */
const PROBE_MS = 600;

/** Returns the leader of three replicas, with its no-op committed. */
async function leader(): Promise<{ readonly replica: Replica; readonly disk: FaultyDisk }> {
  const disk = new FaultyDisk();
  const replica = await Replica.open({ disk });
  opened.push(replica);
  await replica.lead();
  for (const peer of ['n2', 'n3']) replica.ack(peer);
  await replica.settle(5);
  expect(replica.partition.isReadyLeader).toBe(true);
  return { replica, disk };
}

async function fill({ replica, disk }: { replica: Replica; disk: FaultyDisk }, act: () => unknown): Promise<void> {
  disk.isOutOfRoom = (call) => call === 'write';
  act();
  await replica.settle(5);
  expect(replica.troubles).toEqual(['the log is full']);
}

describe('a leader whose log is full', () => {
  test('refuses all requests, and accepts them when there is space', async () => {
    const made = await leader();
    const { replica, disk } = made;
    const { partition } = replica;
    const waiting: unknown[] = [];
    await fill(made, () => void replica.append(['a']).then((outcome) => waiting.push(outcome)));
    const { lastIndex } = partition.status;
    expect(partition.membership.change({ voters: ['n1', 'n2'], learners: [] })).toEqual({
      kind: 'refused',
      reason: 'full',
    });
    expect(await replica.wait(replica.append(['b']))).toEqual({ kind: 'full' });
    expect(await replica.wait(partition.proposeTrim(0))).toEqual({ kind: 'full' });
    expect(await replica.wait(partition.rejoining.propose('n2', 'a marker'))).toEqual({ kind: 'full' });
    expect([waiting, partition.role, partition.status.lastIndex]).toEqual([[], 'leader', lastIndex]);
    disk.isOutOfRoom = () => false;
    await replica.settle(PROBE_MS);
    expect(partition.membership.change({ voters: ['n1', 'n2'], learners: [] })).toEqual({ kind: 'begun' });
    await replica.settle(5);
    replica.ack('n2');
    await replica.settle(5);
    expect(waiting).toMatchObject([{ kind: 'appended', baseOffset: 0 }]);
  });

  test('refuses a trim, and reports the error, if the reserve cannot be released', async () => {
    const made = await leader();
    const { replica, disk } = made;
    await fill(made, () => replica.append(['a']));
    vi.spyOn(disk, 'syncDirectory').mockRejectedValueOnce(new StorageError('IO', 'write failed: EIO'));
    expect(await replica.wait(replica.partition.proposeTrim(0))).toEqual({ kind: 'full' });
    expect(replica.troubles).toContain('the reserved disk space cannot be released');
  });

  test('completes a committed membership change only when there is space', async () => {
    const made = await leader();
    const { replica, disk } = made;
    const { partition } = replica;
    await fill(made, () => partition.membership.change({ voters: ['n2', 'n3'], learners: [] }));
    replica.ack('n2');
    replica.ack('n3');
    await replica.settle(5);
    expect(partition.status).toMatchObject({ role: 'leader', appliedIndex: 2, lastIndex: 2 });
    disk.isOutOfRoom = () => false;
    await replica.settle(PROBE_MS);
    expect(partition.status).toMatchObject({ role: 'leader', appliedIndex: 2, lastIndex: 3 });
    expect(partition.membership.current).toEqual({ voters: ['n2', 'n3'], votersOutgoing: [], learners: [] });
  });
});
