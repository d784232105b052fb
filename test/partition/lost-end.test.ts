/** A follower loses the end of its log, although it has acknowledged those entries. */
import { expect, test } from 'vitest';
import { encodeControl } from '../../src/partition/state/control.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { openLog } from '../support/storage-fixture.ts';
import { entries, entriesAfter, follow } from './support/entries.ts';
import { Replica } from './support/replica.ts';

const SEGMENT = '/data/logs/0000000001/0000000000000001.segment';

test.each([
  [['n1', 'n2'], false],
  [['n1', 'n2', 'n3'], true],
])('a voter is told to rejoin only if the others can readmit it: among %j, %s', async (voters, isTold) => {
  const replica = await Replica.open({ voters });
  await replica.lead();
  replica.ack('n2', 1);
  // The first refusal could be a late one, so the leader checks again.
  const { term } = replica.partition;
  const hint = { term: 0, index: 0 };
  for (let refusal = 0; refusal < 2; refusal += 1) {
    replica.deliver({ kind: 'append-reply', from: 'n2', term, accepted: false, index: 1, hint, lastIndex: 0 });
    await replica.settle(5);
  }
  expect(replica.lost).toEqual(['n2']);
  expect(replica.partition.rejoining.isUnaware('n2')).toBe(isTold);
});

test('a doubt that has ended does not return after a power cut, although the log is shorter than before', async () => {
  const disk = new ModelDisk();
  const replica = await Replica.open({ disk });
  const [kept, ...lost] = entries({}, { values: ['lost'] }, {}, {});
  replica.feed([kept!], { commit: 1 });
  await replica.settle(10);
  const end = disk.peek(SEGMENT).findLastIndex((byte) => byte !== 0) + 1;
  replica.feed(lost, { previous: kept!, commit: 1 });
  await replica.settle(10);
  await replica.close();
  await (await openLog(disk, { clusterId: 'c'.repeat(32) })).directory.saveWitness();

  const damaged = disk.flushedCopy();
  damaged.damage(SEGMENT, (bytes) => bytes.fill(0, end + 8));
  const restarted = await Replica.open({ disk: damaged });
  const { rejoining } = restarted.partition;
  expect(rejoining.foundEnd.loss).toEqual({ firstIndex: 2, lastIndex: 4 });

  const payload = encodeControl({ kind: 'rejoin', node: 'n1', marker: rejoining.poll()! });
  restarted.feed(entriesAfter(follow(kept), { term: 2, kind: 'control', payload }), { previous: kept!, commit: 2 });
  await restarted.settle(50);
  expect(rejoining.isInDoubt).toBe(false);
  expect((await Replica.open({ disk: damaged.flushedCopy() })).partition.rejoining.isInDoubt).toBe(false);
});
