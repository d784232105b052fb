/** Which errors the inbox may attribute to a malformed message. */
import { expect, test } from 'vitest';
import { Inbox, type InboxParts } from '../../src/partition/replication/inbox.ts';
import { encodeTransfer } from '../../src/partition/snapshots/snapshot-codec.ts';

const key = { index: 9, term: 2, stateBytes: 10, stateCrc: 1 };
const point = { index: 9, term: 2, nextOffset: 5, appendTimeMs: 1, chain: { high: 1, low: 2 } };
const membership = { voters: ['n1', 'n2'], votersOutgoing: [], learners: [] };
const offer = { kind: 'offer', term: 3, key, message: { commit: 9, membership }, point } as const;

test('an invariant violation while handling a message is fatal, and is not blamed on the message', () => {
  const dropped: string[] = [];
  const parts = {
    nodeId: 'n2',
    log: { groupId: 1, incomingSnapshot: {} },
    raft: { id: 'n2', term: 3, leader: 'n1', isLeaderGone: false, needsSnapshot: () => false },
    isInstalling: () => false,
    step: () => {
      throw new Error('an invariant is broken');
    },
    onError: (what: string) => dropped.push(what),
  };
  const inbox = new Inbox(parts as unknown as InboxParts);
  const bytes = Buffer.concat(encodeTransfer(offer));
  expect(() => inbox.take('n1', bytes)).toThrow('an invariant is broken');
  expect(dropped).toEqual([]);
  expect(inbox.take('n1', bytes.subarray(0, 20))).toBeUndefined();
  expect(dropped).toEqual(['dropped an invalid message from n1']);
});
