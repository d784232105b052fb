/** Whom leaderships are given to, and that a thousand groups are not gone through where nobody would take any. */
import { describe, expect, test } from 'vitest';
import { LeadershipTransfer, type LeadershipTransferParts } from '../../src/node/leadership-transfer.ts';

const SLOW = { isHanging: false, isOverdue: false };
const HANGING = { isHanging: true, isOverdue: true };

interface Peer {
  readonly isUp: boolean;
  readonly isWilling: boolean;
  readonly isOnlySlow?: boolean;
}

/** Node a, which leads one group of a, b and c, and what it does with it. */
function leading(
  peers: { readonly b: Peer; readonly c: Peer },
  isFull = false,
): {
  transfer: LeadershipTransfer;
  did: string[];
  time: { nowMs: number };
} {
  const did: string[] = [];
  const time = { nowMs: 5_000 };
  const partition = {
    role: 'leader',
    membership: { voters: ['a', 'b', 'c'] },
    isInStep: () => true,
    transferTo: (node: string) => did.push(`to ${node}`),
    stepDown: () => {
      partition.role = 'follower';
      did.push('steps down');
    },
  };
  const ofPeer = (id: string): Peer | undefined => Object.entries(peers).find(([name]) => name === id)?.[1];
  const parts = {
    options: { nodeId: 'a', tickMs: 10, timing: { electionTicksMax: 40 } },
    dependencies: {
      env: { clock: { monotonicMs: () => time.nowMs } },
      peers: { list: [{ id: 'b' }, { id: 'c' }], isUp: (id: string) => ofPeer(id)?.isUp === true },
    },
    host: {
      diskHealth: { isFull },
      open: () => {
        did.push('goes through its groups');
        return [partition];
      },
    },
    gossip: {
      isWilling: (id: string) => ofPeer(id)?.isWilling !== false,
      isOnlySlow: (id: string) => ofPeer(id)?.isOnlySlow === true,
    },
  };
  return { transfer: new LeadershipTransfer(parts as unknown as LeadershipTransferParts), did, time };
}

const TAKES: Peer = { isUp: true, isWilling: true };
const UNWILLING: Peer = { isUp: true, isWilling: false };
const ONLY_SLOW: Peer = { ...UNWILLING, isOnlySlow: true };
const DOWN: Peer = { isUp: false, isWilling: true };

describe('a node that should not lead', () => {
  test('does not go through its groups while no other node takes leaderships', () => {
    const { transfer, did } = leading({ b: UNWILLING, c: DOWN });
    transfer.leaveDisk(SLOW);
    transfer.leaveDisk(HANGING);
    transfer.attempt();
    expect(did).toEqual([]);
  });

  test('gives them to the one that is up and takes them', () => {
    const slow = leading({ b: UNWILLING, c: TAKES });
    slow.transfer.leaveDisk(SLOW);
    expect(slow.did).toEqual(['goes through its groups', 'to c']);
    const full = leading({ b: TAKES, c: DOWN });
    full.transfer.attempt();
    expect(full.did).toEqual(['goes through its groups', 'to b']);
  });

  test('leaves time for appends between two attempts: while one is tried, nothing can be appended', () => {
    const { transfer, did, time } = leading({ b: UNWILLING, c: TAKES });
    const offeredAt: number[] = [];
    for (let atMs = 0; atMs < 2_500; atMs += 10) {
      did.length = 0;
      transfer.leaveDisk(SLOW);
      if (did.includes('to c')) offeredAt.push(atMs);
      time.nowMs += 10;
    }
    expect(offeredAt).toEqual([0, 1_000, 2_000]);
  });

  test('offers them to one after the other', () => {
    const { transfer, did, time } = leading({ b: TAKES, c: TAKES });
    for (let attempt = 0; attempt < 4; attempt += 1) {
      transfer.leaveDisk(SLOW);
      time.nowMs += 1_000;
    }
    expect(did.filter((what) => what.startsWith('to '))).toEqual(['to b', 'to c', 'to b', 'to c']);
  });

  test.each([
    ['steps down if the others are a willing majority', TAKES, 'steps down'],
    ['only transfers if a node is down', DOWN, 'to c'],
    ['only transfers if a node is slow', ONLY_SLOW, 'to c'],
  ])('and whose flush hangs %s', (_, b, action) => {
    const { transfer, did } = leading({ b, c: TAKES });
    transfer.leaveDisk(HANGING);
    expect(did.filter((what) => !what.startsWith('goes'))).toEqual([action]);
  });

  test('gives a slow successor time for its election if its own disk is full', () => {
    const { transfer, did, time } = leading({ b: ONLY_SLOW, c: ONLY_SLOW }, true);
    for (let attempt = 0; attempt < 16; attempt += 1) {
      transfer.leaveDisk(SLOW);
      time.nowMs += 1_000;
    }
    expect(did.filter((what) => what.startsWith('to '))).toEqual([...Array(15).fill('to b'), 'to c']);
  });
});
