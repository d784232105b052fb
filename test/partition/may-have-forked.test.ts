/** A node keeps the log of a moved partition if its catalog may have lost that move for good. */
import { expect, test } from 'vitest';
import { Rejoining, type RejoiningParts } from '../../src/partition/repair/rejoining.ts';

function afterProvenLoss(voters: string[]): Rejoining {
  const done = async () => undefined;
  const foundDoubt = { loss: { firstIndex: 4, lastIndex: 5 }, formerEnd: 5 };
  const parts = {
    log: { lastIndex: 3, foundDoubt, isEndInDoubt: true, termAt: () => 1, endDoubt: done },
    raft: { id: 'n1', term: 1, membership: { voters, votersOutgoing: [], learners: [] }, endDoubt: done },
    dependencies: { env: { random: { bytes: () => new Uint8Array(16) } }, directory: { saveWitness: done } },
  };
  return new Rejoining(parts as unknown as RejoiningParts, undefined);
}

test('two voters cannot be sure that a loss is restored', () => {
  expect(afterProvenLoss(['n1', 'n2']).mayHaveForked).toBe(true);
});

test('three voters restore a loss, unless it is accepted', async () => {
  const rejoining = afterProvenLoss(['n1', 'n2', 'n3']);
  expect(rejoining.mayHaveForked).toBe(false);
  await rejoining.acceptEnd();
  expect(rejoining.mayHaveForked).toBe(true);
});
