/** What an operator sees of transactions, and how they end one that cannot continue. */
// @module-tag slow
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Groups } from '../../../src/features/groups/index.ts';
import type { TransactionInfo } from '../../../src/protocol/index.ts';
import { THREE } from '../../broker/support/clients.ts';
import { killAll } from '../../broker/support/endings.ts';
import { Billing, BOTH } from './support/billing.ts';

const NOT_FOUND = { code: 'NOT_FOUND' };

let billing: Billing;

beforeEach(async () => {
  billing = await Billing.start();
});
afterEach(() => {
  killAll();
  vi.restoreAllMocks();
});

async function listed(): Promise<readonly TransactionInfo[]> {
  const { transactions, missing } = await billing.run('listTransactions', {});
  expect(missing).toBeUndefined();
  return transactions;
}

/** @returns the name of the commit. */
async function stall(): Promise<string> {
  await billing.stopMails();
  await expect(billing.commit(BOTH)).rejects.toMatchObject({ code: 'TIMEOUT' });
  expect(await listed()).toMatchObject([{ state: 'committing' }]);
  await billing.cluster.time.advance(6_000);
  return (await listed())[0]!.commit;
}

async function attention(): Promise<readonly string[]> {
  const { problems } = await billing.run('overview', {});
  return problems.filter(({ kind }) => kind === 'commit-stalled').map(({ text }) => text);
}

test('a stalled commit shows its cause, blocks no other pipeline, and ends with its cause', async () => {
  const commit = await stall();
  expect(await listed()).toMatchObject([
    { state: 'stalled', group: 'billing', topics: ['invoices', 'mails'], records: 2 },
  ]);
  expect(await attention()).toEqual([
    expect.stringMatching(`${commit} of group billing .* partition 0 of mails: .*leader`),
  ]);
  expect(billing.gauge('logdrive_transactions_stalled')).toBe(1);
  expect(billing.gauge('logdrive_transactions_log_used_ratio')).toBeGreaterThan(0);
  await billing.commit([{ topic: 'invoices', value: 'other' }], { group: 'other' });
  await billing.startMails();
  expect([await listed(), await attention(), await billing.values('mails')]).toEqual([[], [], ['mail']]);
  expect(billing.gauge('logdrive_transactions_stalled')).toBe(0);
  expect(billing.gauge('logdrive_transactions_log_used_ratio')).toBe(0);
});

test('resolve drops only a stalled part, also for the next leader', async () => {
  const commit = await stall();
  await expect(billing.run('resolveTransaction', { commit })).rejects.toThrow('still running');
  await expect(billing.run('resolveTransaction', { commit, drop: 'invoices' })).rejects.toMatchObject(NOT_FOUND);
  await expect(billing.run('resolveTransaction', { commit: `${commit}0`, drop: 'mails' })).rejects.toMatchObject(
    NOT_FOUND,
  );
  const settle = vi.spyOn(Groups.prototype, 'settle').mockRejectedValue(new Error('no coordinator'));
  expect(await billing.run('resolveTransaction', { commit, drop: 'mails' })).toEqual({ records: 1 });
  await billing.cluster.until(() => settle.mock.calls.length > 0, 'step 4');
  expect(await listed()).toMatchObject([{ topics: ['invoices'], records: 1 }]);
  for (const id of THREE) await billing.cluster.crash(id);
  settle.mockRestore();
  await billing.cluster.startAll();
  await billing.cluster.time.advance(3_000);
  expect([await listed(), await billing.position(), await billing.values('mails')]).toEqual([[], 1, []]);
  await billing.commit(BOTH, { from: 1 });
  expect([await billing.values('invoices'), await billing.values('mails')]).toEqual([['invoice', 'invoice'], ['mail']]);
});

test('resolve clears a hold whose commit is lost, and the group repeats its input', async () => {
  // The coordinator's log has lost the entry of step 4.
  vi.spyOn(Groups.prototype, 'settle').mockResolvedValueOnce({});
  await billing.commit(BOTH);
  const [lost] = await listed();
  expect(lost).toMatchObject({ state: 'lost', group: 'billing' });
  await billing.run('resolveTransaction', { commit: lost!.commit });
  expect([await listed(), await billing.position()]).toEqual([[], undefined]);
  await expect(billing.run('resolveTransaction', { commit: lost!.commit })).rejects.toMatchObject(NOT_FOUND);
  await billing.commit(BOTH);
  expect(await billing.position()).toBe(1);
});

test('a commit that ends during a list is not lost', async () => {
  await billing.commit(BOTH);
  const hold = { group: 'billing', slot: 0, serial: 1 };
  vi.spyOn(Groups.prototype, 'listHolds').mockResolvedValueOnce({ answers: [hold], missing: [] });
  expect(await listed()).toEqual([]);
});

test('abort discards an open transaction and fences its producer, but leaves a commit alone', async () => {
  const abort = (): Promise<unknown> => billing.run('abortTransaction', { transactionalId: 'shop' });
  const first = await billing.open();
  await first.stage('mails', 'aborted');
  await billing.cluster.time.advance(1_000);
  expect(await listed()).toMatchObject([{ state: 'open', transactionalId: 'shop', topics: ['mails'], records: 1 }]);
  expect(billing.gauge('logdrive_transactions_open')).toBe(1);
  await abort();
  await expect(first.commit()).rejects.toMatchObject({ reason: 'fenced' });

  const second = await billing.open();
  await second.stage('mails', 'committed');
  await billing.stopMails();
  await expect(second.commit()).rejects.toMatchObject({ reason: 'busy' });
  await expect(abort()).rejects.toMatchObject(NOT_FOUND);
  await billing.startMails();
  expect(await billing.values('mails')).toEqual(['committed']);
});

test('a list names the partitions that it could not ask', async () => {
  for (const id of THREE) if (id !== billing.on) await billing.cluster.crash(id);
  await billing.cluster.time.advance(1_500);
  expect((await billing.run('listTransactions', {})).missing).toHaveLength(8 + 16);
});

test('a list that asks the coordinators twice names a missing one once', async () => {
  await billing.commit(BOTH);
  vi.spyOn(Groups.prototype, 'listHolds').mockImplementation(async () => ({
    answers: [{ group: 'billing', slot: 0, serial: 1 }],
    missing: [{ partition: 3, reason: 'no leader' }],
  }));
  expect((await billing.run('listTransactions', {})).missing).toHaveLength(1);
});

test('a commit with too many records or topics is TOO_LARGE, so that its sender divides it', async () => {
  const batch = { group: 'billing', consumer: 'c1', topic: 'orders', partition: 0, grant: 1, from: 0, next: 1 };
  for (const list of [{ records: Array(4_097).fill(BOTH[0]) }, { outputs: Array(4_097).fill('invoices') }]) {
    await expect(billing.run('commitBatch', { ...batch, ...list })).rejects.toMatchObject({ code: 'TOO_LARGE' });
  }
});
