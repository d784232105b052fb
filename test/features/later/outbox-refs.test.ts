/** A ref identifies a transaction for a day, whatever the stream index has forgotten and whoever leads. */
import { expect, test } from 'vitest';
import { Verdicts } from '../../../src/features/later/outbox/verdicts.ts';
import { createBroker, utf8 } from '../../../src/index.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch, type Verdict } from '../../../src/protocol/index.ts';
import { eventually } from '../../support/eventually.ts';
import { type Fate, LaterLogs } from './support/later-logs.ts';

const HOUR_MS = 3_600_000;

class Attempts {
  readonly logs = new LaterLogs();

  async settled<T>(call: Promise<T>): Promise<T> {
    let isSettled = false;
    const end = (): void => {
      isSettled = true;
    };
    call.then(end, end);
    for (let steps = 0; !isSettled && steps < 10_000; steps += 1) await this.logs.time.advance(5);
    return await call;
  }

  prepare(id: string, ref: string): Promise<unknown> {
    const batch = encodeRecordBatch([{ value: Buffer.from(id) }], { nowMs: 1, crc32c });
    return this.logs.outbox.prepare({ outbox: 'o', id, ref, records: 1, checkAfterMs: 1_000 }, [{ target: 1, batch }]);
  }

  decide(id: string, verdict: Verdict = 'commit'): Promise<void> {
    return this.logs.outbox.decide({ outbox: 'o', id }, verdict);
  }

  commit(id: string, ref: string): Promise<void> {
    return this.settled(this.prepare(id, ref).then(() => this.decide(id)));
  }

  /** Moves the clock in steps, each with a new leader, which trims the log. */
  async pass(hours: number): Promise<void> {
    const { logs } = this;
    for (let left = hours; left > 0; left -= 18) {
      logs.life.skewMs += (Math.min(left, 18) - 0.5) * HOUR_MS;
      logs.elect();
      // A leader trims only in a minute after an append of its own.
      await this.settled(logs.accept(2, 'traffic', 10));
      await logs.time.advance(500);
      logs.life.skewMs += 0.5 * HOUR_MS;
      await logs.time.advance(2_000);
    }
  }

  async values(): Promise<readonly string[]> {
    await this.logs.time.advance(2_000);
    return this.logs.valuesOf(1);
  }
}

test('a ref is a repeat for a day after its commit, also for another leader, and is free after that', {
  tags: 'slow',
}, async () => {
  const all = new Attempts();
  await all.commit('first', 'order 7');
  await all.commit('soon', 'order 7');
  await all.pass(24);
  all.logs.elect();
  await all.commit('late', 'order 7');
  expect(await all.values()).toEqual(['first']);
  const repeats = all.logs.lines.filter(({ message }) => message.includes('appended nothing'));
  expect(repeats.map(({ fields }) => fields)).toMatchObject([
    { outbox: 'o', ref: 'order 7', id: 'soon' },
    { outbox: 'o', ref: 'order 7', id: 'late' },
  ]);
  await all.pass(4);
  await all.commit('next day', 'order 7');
  await all.commit('its repeat', 'order 7');
  expect(await all.values()).toEqual(['first', 'next day']);
});

test('a ref that was rolled back is free at once', async () => {
  const all = new Attempts();
  await all.settled(all.prepare('failed', 'order 7').then(() => all.decide('failed', 'rollback')));
  await all.commit('second', 'order 7');
  expect(await all.values()).toEqual(['second']);
});

test('a repeat stays one after the commit of its ref has left the log', { tags: 'slow' }, async () => {
  const all = new Attempts();
  await all.settled(all.prepare('before', 'order 7'));
  await all.commit('first', 'order 7');
  await all.settled(all.prepare('after', 'order 7'));
  const { id: afterCommit } = (await all.settled(all.logs.accept(2, 'traffic', 10)))!;
  await all.pass(72);
  expect(all.logs.earliest).toBeGreaterThan(afterCommit);
  all.logs.elect();
  await all.settled(Promise.all([all.decide('before'), all.decide('after')]));
  expect(await all.values()).toEqual(['first']);
});

test.each([0, 1, 2, 3, 5, 8])('an attempt that is prepared %d ms into a commit is a repeat', async (afterMs) => {
  const all = new Attempts();
  await all.settled(all.prepare('first', 'order 7'));
  const committed = all.decide('first');
  await all.logs.time.advance(afterMs);
  await all.commit('second', 'order 7');
  await committed;
  expect(await all.values()).toEqual(['first']);
});

const FATES: readonly Fate[] = ['killed before', 'killed after', 'failed before', 'failed after'];

test.each(FATES)('one of two attempts is appended when the first commit is %s', async (fate) => {
  const all = new Attempts();
  await all.settled(all.prepare('first', 'order 7'));
  all.logs.fateOf = (step) => (step === 'accept' ? fate : 'done');
  const first = all.decide('first').catch(() => undefined);
  await Promise.race([first, all.logs.time.advance(100)]);
  await all.logs.time.advance(100);
  all.logs.fateOf = () => 'done';
  all.logs.elect();
  await all.commit('second', 'order 7');
  await all.settled(all.decide('first'));
  expect(await all.values()).toEqual([fate.endsWith('after') ? 'first' : 'second']);
});

test('more open attempts than one batch marks are all repeats', { tags: 'slow' }, async () => {
  const all = new Attempts();
  const ids = Array.from({ length: 1_003 }, (_, at) => `t${at}`);
  await all.settled(Promise.all(ids.map((id) => all.prepare(id, 'order 7'))));
  await all.settled(all.decide('t0'));
  await all.pass(56);
  await all.settled(Promise.all(ids.slice(-3).map((id) => all.decide(id))));
  expect(await all.values()).toEqual(['t0']);
});

test('a new leader finds packed entries in few reads, and the newest of a name', { tags: 'slow' }, async () => {
  const records: { key: Uint8Array; value: Uint8Array }[] = [];
  let [earliest, readCount] = [0, 0];
  const offsetsOf = (name: Uint8Array): number[] =>
    records.flatMap(({ key }, offset) => (offset >= earliest && Buffer.compare(key, name) === 0 ? [offset] : []));
  const reads = {
    hasStreams: true,
    get earliest() {
      return earliest;
    },
    streamRow: (name: Uint8Array) =>
      offsetsOf(name)
        .map((last) => ({ last }))
        .at(-1),
    offsetsOf: async (name: Uint8Array, after: number) => offsetsOf(name).filter((offset) => offset > after),
    read: async (offset: number) => {
      readCount += 1;
      const batch = encodeRecordBatch([records[offset]!], { nowMs: 1, crc32c });
      new DataView(batch.buffer, batch.byteOffset).setBigInt64(0, BigInt(offset));
      return { kind: 'batches', batches: [batch], nextOffset: offset + 1 };
    },
  };
  const open = () => new Verdicts(reads as never, async (added) => void records.push(...(added as never[])));
  const verdicts = open();
  const bucket = verdicts.recordOf('o/0', 'commit').key;
  const names: string[] = [];
  for (let at = 0; names.length < 300; at += 1) {
    const record = verdicts.recordOf(`o/${at}`, 'rollback');
    if (record.key !== bucket) continue;
    expect(await verdicts.find(`o/${at}`)).toBeUndefined();
    records.push(record as never);
    names.push(`o/${at}`);
    if (names.length === 200) records.push(verdicts.recordOf('o/0', 'repeated') as never);
  }
  readCount = 0;
  const next = open();
  expect(await next.find('o/0')).toMatchObject({ outcome: 'repeated' });
  expect(readCount).toBeLessThan(60);
  for (const name of names.slice(1)) expect(await next.find(name), name).toMatchObject({ outcome: 'rollback' });
  earliest = 280;
  expect([await next.find(names[1]!), (await next.find(names[299]!))?.outcome]).toEqual([undefined, 'rollback']);
});

test('verdicts and refs outlast the deleted streams of a node', { tags: 'slow' }, async () => {
  const config = { storage: 'memory', listen: false, streams: { eraseMs: 1_000 }, log: { level: 'silent' } } as const;
  await using broker = await createBroker(config);
  await broker.ready();
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  await client.admin.createTopic({ name: 'chats', streams: true });
  const outbox = client.outbox('checkout', { check: () => 'commit' });
  const prepare = (ref: string) => outbox.prepare({ topic: 'orders', value: ref }, { ref });
  const [committed, rolledBack] = [await prepare('7'), await prepare('8')];
  await committed.commit();
  await rolledBack.rollback();
  for (const name of ['a', 'b']) {
    const chat = client.topic('chats', utf8).stream(name);
    await chat.append('hello');
    await chat.delete();
    const isForgotten = () =>
      chat.info().then(
        () => false,
        ({ code }) => code === 'NOT_FOUND',
      );
    await eventually(isForgotten, { what: 'a forgotten stream', timeoutMs: 25_000 });
  }
  await committed.commit();
  await expect(committed.rollback()).rejects.toMatchObject({ code: 'DECIDED' });
  await expect(rolledBack.commit()).rejects.toMatchObject({ code: 'DECIDED' });
  expect(await (await prepare('7')).commit()).toBe('repeated');
  expect(await client.topic('orders').tail()).toMatchObject({ offset: 1 });
  expect(await broker.metrics()).toMatch(/^logdrive_outbox_repeated_total(\{.*\})? 1$/m);
});

test('refs that differ only in an unpaired surrogate are different refs', async () => {
  const attempts = new Attempts();
  await attempts.commit('a', 'order \ud83d');
  await attempts.commit('b', 'order \ud83e');
  await attempts.commit('c', 'order \ufffd');
  await attempts.commit('d', 'order \ud83c');
  await attempts.commit('e', 'order \ud83d');
  await attempts.logs.time.advance(1_000);
  expect(attempts.logs.valuesOf(1)).toEqual(['a', 'b', 'c', 'd']);
});

/** Ids whose transactions are all in the same list of open transactions. */
function collidingIds(count: number): readonly string[] {
  const ids: string[] = [];
  for (let at = 0; ids.length < count; at += 1) if (crc32c(Buffer.from(`o/t${at}`)) % 64 === 0) ids.push(`t${at}`);
  return ids;
}

test('ids that fall into one list do not make each prepare rewrite it', async () => {
  const all = new Attempts();
  for (const id of collidingIds(300)) await all.settled(all.prepare(id, id));
  expect(all.logs.storedBytes / 300).toBeLessThan(1_000);
});

test('a list that is too long for one batch is neither rewritten nor trimmed', {
  tags: 'slow',
}, async () => {
  const all = new Attempts();
  const { logs } = all;
  const ids = collidingIds(3_200);
  await all.settled(Promise.all(ids.map((id) => all.prepare(id, id))));
  await all.settled(logs.accept(2, 'traffic', 10));
  logs.life.skewMs += 26 * HOUR_MS;
  logs.elect();
  await logs.time.advance(30_000);
  await all.settled(logs.accept(2, 'traffic', 10));
  logs.life.skewMs += 2 * HOUR_MS;
  await logs.time.advance(2_000);
  expect(logs.earliest).toBeLessThanOrEqual(1);
  logs.elect();
  await all.settled(all.decide(ids[0]!));
  expect([logs.outbox.open, await all.values()]).toEqual([ids.length - 1, [ids[0]]]);
});
