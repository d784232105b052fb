/** `logdrive transaction`, and who may use it. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { nodeWithTransactions } from '../../features/transactions/support/unfinished.ts';
import { closeAll } from '../../server/support/closing.ts';
import { logdriveOk } from '../../support/command.ts';

afterEach(closeAll);

test('transactions are listed, aborted and resolved', async () => {
  const url = await nodeWithTransactions();
  const run = async (...words: readonly string[]): Promise<string> =>
    (await logdriveOk(['transaction', ...words, '-s', url])).stdout.toString();
  const [, lost, open] = (await run('ls')).split('\n').map((line) => line.trim().split(/ {2,}/).slice(0, 4));
  const commit = lost![1]!;
  expect([lost, open]).toEqual([
    ['lost', commit, '-', 'billing'],
    ['open', '-', 'shop/1', '-'],
  ]);
  expect(await run('abort', 'shop/1')).toBe('the transaction of shop/1 is aborted\n');
  expect(await run('ls')).toMatch(/^STATE +COMMIT +GROUP +TOPICS +RECORDS +AGE +WAITS FOR\nlost +\S+ +billing /);
  await expect(run('abort', 'shop/1')).rejects.toThrow('(NOT_FOUND)\n  See logdrive transaction ls.');
  await expect(run('resolve', 'billing')).rejects.toThrow('two numbers');
  await expect(run('resolve', commit, '--drop', 'orders')).rejects.toThrow('not stalled');
  expect(await run('resolve', commit)).toContain('continues at its saved positions');
  expect(await run('ls')).not.toMatch(/lost|open/);
});

test('listing needs monitor, and only an administrator ends a transaction', async () => {
  const url = await nodeWithTransactions();
  await using owner = await connect(url);
  const rights = { name: 'shop', names: ['*'], manage: ['*'], append: ['*'], read: ['*'] };
  await owner.admin.setUser(rights);
  await using shop = await connect(url, { auth: { token: (await owner.admin.createToken('shop')).token } });
  const forbidden = { code: 'FORBIDDEN' };
  await expect(shop.admin.run('listTransactions', {})).rejects.toMatchObject(forbidden);
  await owner.admin.setUser({ ...rights, monitor: true });
  const [lost] = (await shop.admin.run('listTransactions', {})).transactions;
  await expect(shop.admin.run('abortTransaction', { transactionalId: 'shop/1' })).rejects.toMatchObject(forbidden);
  await expect(shop.admin.run('resolveTransaction', { commit: lost!.commit! })).rejects.toMatchObject(forbidden);
});
