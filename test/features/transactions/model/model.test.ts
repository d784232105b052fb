/** The rules of machine/producers.ts hold for all orders of events, and each rule is needed. */
// @module-tag slow
import { expect, test } from 'vitest';
import { alone, GROUP, idling, members, outsider, sameId, scenesWith } from './scenes.ts';
import { search } from './search.ts';
import { RULES, type Rules, type Scene } from './state.ts';

const ABORTED = 'an aborted record was published';
const TORN = 'a transaction was torn or mixed';
const BACK = 'an offset moved back';
const UNSTABLE = 'a stable offset was replaced';
const DENIED = 'a committed transaction was reported as aborted';
const LOST = 'an acknowledged commit was lost';
const DOUBLED = 'an input was doubled or skipped';

/** Decision 0020 describes this design. */
const BY_TIMING: Partial<Rules> = {
  abortEndsEpoch: 'never',
  provenCommit: false,
  risingOffsets: false,
  storedVerdict: false,
  offsetsAreLookedUp: true,
};

test.each(scenesWith(0))('the rules hold for %s', (_title, scene) => {
  expect(search(scene, RULES)).toBeUndefined();
});

test.each<[string, Partial<Rules>, Scene, string]>([
  ['timing decides, and a request is late for its abort', BY_TIMING, alone('old', 1, ['abort']), ABORTED],
  ['timing decides, and EndTxn is late', { ...BY_TIMING, risingOffsets: true }, alone('old', 2, ['reconnect']), TORN],
  ['timing decides, and offsets are late for their commit', BY_TIMING, alone('old', 1, ['retry']), BACK],
  ['timing decides, and a generation repeats', BY_TIMING, outsider('old', 2), UNSTABLE],
  ['only a known request ends the epoch', { abortEndsEpoch: 'if a node has a request' }, alone('old', 1), ABORTED],
  ['an abort keeps the epoch', { abortEndsEpoch: 'never' }, alone('old', 1), ABORTED],
  ['any connection commits', { provenCommit: false }, alone('old', 2, ['reconnect']), TORN],
  ['an empty transaction is refused', { emptyIsRepeat: false }, alone('old', 2, ['retry', 'reconnect']), DENIED],
  ['an empty transaction keeps its proofs after its commit', { emptyIsRenamed: false }, idling(1), TORN],
  ['a batch has any sequence number', { sequences: false }, alone('old', 1), TORN],
  ['offsets have no floor', { risingOffsets: false }, alone('old', 1), BACK],
  ['InitProducerId takes the next epoch', { initSkips: false }, sameId('new', 0), TORN],
  ['every replaced epoch may repeat a commit', { keptVerdict: 'always' }, sameId('old', 0), LOST],
  ['the verdict comes from memory', { storedVerdict: false }, members('new', 2, GROUP), UNSTABLE],
  ['a stable read ignores claims', { stableWaits: false }, outsider('new', 0), UNSTABLE],
  ['only a hold flags a group', { flagsFirst: false }, outsider('new', 0), UNSTABLE],
  ['a successor ignores holds', { readWaitsForHold: false }, members('new', 0), DOUBLED],
])('the search finds a fault if %s', (_title, weaker, scene, fault) => {
  expect(search(scene, { ...RULES, ...weaker })?.fault).toBe(fault);
});
