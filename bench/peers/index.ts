/** All systems in the order of the comparison, and the options that select them. */
import type { TextSpec } from '../scenario.ts';
import { bullmq, bullmqAlways } from './bullmq.ts';
import { kafka } from './kafka.ts';
import { natsPeer } from './nats.ts';
import type { Peer, QueuePeer } from './peer.ts';
import { defaultPeersDir } from './peers-dir.ts';
import { pgBoss } from './pg-boss.ts';
import { redis } from './redis.ts';

export const QUEUE_PEERS: readonly QueuePeer[] = [bullmq, pgBoss];

export const PEERS: readonly Peer[] = [
  natsPeer('nats', 'default'),
  natsPeer('nats-always', 'always'),
  kafka,
  redis,
  ...QUEUE_PEERS,
  bullmqAlways,
];

const ALL = 'all';

export const PEER_TEXTS: Readonly<Record<'peers-dir' | 'only', TextSpec>> = {
  'peers-dir': { default: defaultPeersDir(), description: 'directory in which the other systems are installed' },
  only: {
    default: ALL,
    description: `names, separated by commas: ${PEERS.map((peer) => peer.name).join(',')}`,
    check: (text) => void chosenPeers(text),
  },
};

/** @throws RangeError for an unknown name. */
export function chosenPeers(only: string): readonly Peer[] {
  if (only === ALL) return PEERS;
  const names = only.split(',').map((name) => name.trim());
  const unknown = names.find((name) => PEERS.every((peer) => peer.name !== name));
  if (unknown !== undefined) {
    throw new RangeError(
      `--only: unknown system "${unknown}"; known systems: ${PEERS.map((peer) => peer.name).join(', ')}`,
    );
  }
  return PEERS.filter((peer) => names.includes(peer.name));
}
