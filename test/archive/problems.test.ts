/** The problems of the archive in the overview. */
import { expect, test } from 'vitest';
import { archiveProblems } from '../../src/api/overview/archive-problems.ts';
import { startNode } from '../server/kafka/support/connect.ts';
import { eventually } from '../support/eventually.ts';
import { giveStores } from './support/stores.ts';

test('each fault of the archive is a problem of its node', () => {
  const kindsOf = (health: object): readonly string[] =>
    archiveProblems({ node: 'n1', archive: { hasStore: true, ...health } }).map(({ kind }) => kind);
  expect(kindsOf({ missingObjects: 0, isContested: false, waitingSeconds: 900 })).toEqual([]);
  expect(kindsOf({ missingObjects: 1, waitingSeconds: 901 })).toEqual(['archive-missing', 'archive-behind']);
});

test('the overview reports a contested archive, and its nodes gain no field', { tags: 'slow' }, async () => {
  const { objects } = giveStores();
  const { admin } = (await startNode({ listen: '127.0.0.1:0' })).client;
  await admin.setArchive('orders', {});
  const claim = await eventually(() => [...objects.keys()][0], { what: 'a claim' });
  objects.set(claim.replace(/-[0-9a-f]{16}-/, `-${'0'.repeat(16)}-`), Buffer.from('[]'));
  const isContested = async () => (await admin.overview()).problems.some(({ kind }) => kind === 'archive-contested');
  await eventually(isContested, { what: 'the problem', timeoutMs: 60_000, pollMs: 2_000 });
  expect((await admin.overview()).nodes[0]).not.toHaveProperty('archive');
});
