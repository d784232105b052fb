/** A replica stops voting and acknowledging as soon as damage is detected (R19), even with work in progress. */
import { expect, test } from 'vitest';
import type { Unsupplied } from '../../src/partition/repair/entry-supply.ts';
import { encodeControl } from '../../src/partition/state/control.ts';
import type { LogEntry } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { entriesAfter, follow } from './support/entries.ts';
import { Replica } from './support/replica.ts';

const SEGMENT = '/data/logs/0000000001/0000000000000001.segment';

test('it grants no vote in the event-loop tick that detects the damage', async () => {
  const disk = new ModelDisk();
  let asked: (() => void) | undefined;
  const replica = await Replica.open({ disk, cacheBytesMax: 0, onLogEvent: () => asked?.() });
  replica.feed(entriesAfter(follow(undefined), { term: 1, values: ['one'] }, { term: 1, values: ['two'] }), {
    commit: 2,
  });
  await replica.settle(10);
  expect(replica.take('append-reply').at(-1)?.message.message).toMatchObject({ accepted: true, index: 2 });
  const at = Buffer.from(disk.peek(SEGMENT)).indexOf('one');
  disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));

  // This is the first report of the damage. The reader learns of it a few steps later.
  asked = () => queueMicrotask(() => replica.deliver({ ...candidate, kind: 'vote' }));
  const candidate = { from: 'n3', term: 2, last: { term: 1, index: 2 }, isTransfer: true } as const;
  const reading = replica.partition.reads.read(0, 1_000).catch(() => undefined);
  await replica.settle(50);
  await reading;
  expect(replica.events.map(({ kind }) => kind)).toContain('damage');
  expect(replica.take('vote-reply').filter(({ message }) => message.message.granted)).toEqual([]);
});

test('a vote is not sent if divergence is detected while it is being persisted', async () => {
  const replica = await Replica.open();
  const [one, two] = entriesAfter({}, { values: ['one'] }, { values: ['two'] });
  replica.feed([one!, two!], { commit: 1 });
  await replica.settle(10);
  replica.deliver({ kind: 'vote', from: 'n3', term: 2, last: { term: 1, index: 2 }, isTransfer: true });
  // The others elected it without this vote, and its second entry differs.
  const [other] = entriesAfter(follow(one), { values: ['other'] });
  replica.feed([other!], { from: 'n3', term: 2, previous: one!, commit: 1 });
  await replica.settle(50);
  expect(replica.partition.status.rejoining).toContain('chain checksums differ');
  expect(replica.take('vote-reply').filter(({ message }) => message.message.granted)).toEqual([]);
});

test('it acknowledges again when the damage is trimmed here as well: nothing is left to repair', async () => {
  const disk = new ModelDisk();
  const trimmed = { entry: undefined, unreachable: [], isTrimmed: true };
  const replica = await Replica.open({ disk, cacheBytesMax: 0, fetchEntry: async () => trimmed });
  const [one, two, three] = entriesAfter({}, { values: ['one'] }, { values: ['two'] }, { values: ['three'] });
  replica.feed([one!, two!, three!], { commit: 2 });
  await replica.settle(10);
  const at = Buffer.from(disk.peek(SEGMENT)).indexOf('one');
  disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
  expect(await replica.wait(replica.partition.reads.read(0, 1_000))).toMatchObject({ kind: 'damaged' });
  replica.take('append-reply');

  // The next leader has a different entry 3. The segment is truncated there, and the rest of it is trimmed.
  const trim = encodeControl({ kind: 'trim', before: 2 });
  const [other] = entriesAfter(follow(two), { term: 2, kind: 'control', payload: trim });
  replica.feed([other!], { from: 'n3', previous: two!, commit: 2 });
  await replica.settle(100);
  replica.feed([], { from: 'n3', term: 2, previous: other!, commit: 3 });
  await replica.settle(100);
  expect(replica.partition.status.damage).toEqual([]);
  expect(replica.take('append-reply')).toEqual([]);
  await replica.wait(replica.partition.damage.repairAll());
  replica.feed([], { from: 'n3', term: 2, previous: other!, commit: 3 });
  await replica.settle(10);
  expect(replica.take('append-reply').at(-1)?.message.message).toMatchObject({ accepted: true, index: 3 });
});

/** Returns a follower whose first entry is damaged in a sealed segment, and that no peer supplies. */
async function withSealedDamage(unsupplied: Unsupplied): Promise<{ replica: Replica; last: LogEntry }> {
  const disk = new ModelDisk();
  const replica = await Replica.open({
    disk,
    segmentBytes: 8_192,
    cacheBytesMax: 0,
    fetchEntry: async () => unsupplied,
  });
  const entries = entriesAfter({}, { values: ['one'.padEnd(9_000)] }, { values: ['two'] });
  replica.feed(entries, { commit: 2 });
  await replica.settle(100);
  const at = Buffer.from(disk.peek(SEGMENT)).indexOf('one');
  disk.damage(SEGMENT, (bytes) => bytes.with(at, bytes[at]! ^ 4));
  expect(await replica.wait(replica.partition.reads.read(0, 1_000))).toMatchObject({ kind: 'damaged' });
  return { replica, last: entries[1]! };
}

async function reportsDamageToShorterLog(replica: Replica): Promise<boolean> {
  replica.deliver({ kind: 'vote', from: 'n3', term: 2, last: { term: 1, index: 1 }, isTransfer: true });
  await replica.settle(50);
  const replies = replica.take('vote-reply').map(({ message }) => message.message);
  expect(replies).toMatchObject([{ granted: false }]);
  return replies[0]!.isDamaged === true;
}

test.each([
  ['the others have trimmed', [], true, true],
  ['no other replica has', [], false, true],
  ['an unreachable replica may have', ['n2'], false, false],
])('it reports to shorter logs only damage beyond repair: an entry that %s', async (_, unreachable, isTrimmed, is) => {
  const { replica } = await withSealedDamage({ entry: undefined, unreachable, isTrimmed });
  expect(await reportsDamageToShorterLog(replica)).toBe(is);
});

test('it stops reporting damage beyond repair as soon as a trim has removed it', async () => {
  const { replica, last } = await withSealedDamage({ entry: undefined, unreachable: [], isTrimmed: true });
  const trim = encodeControl({ kind: 'trim', before: 2 });
  replica.feed(entriesAfter(follow(last), { kind: 'control', payload: trim }), { previous: last, commit: 3 });
  await replica.settle(200);
  expect(replica.partition.status.damage).toEqual([]);
  // After this refresh, no repair looks at the log again.
  replica.partition.diskChanged();
  await replica.wait(replica.partition.damage.repairAll());
  expect(await reportsDamageToShorterLog(replica)).toBe(false);
});
