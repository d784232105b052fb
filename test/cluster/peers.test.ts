import { expect, test } from 'vitest';
import { describeLinkError, type PeerDescription } from '../../src/cluster/peers.ts';

const peer = (id: string, lastError?: string): PeerDescription => ({
  id,
  peerAddress: `${id}:4438`,
  isUp: lastError === undefined,
  diskUuid: undefined,
  clusterId: undefined,
  clientUrl: undefined,
  version: undefined,
  featureLevel: undefined,
  lastError,
});

test('the reason for a missing link is quoted, and without a reason the text is empty', () => {
  expect(describeLinkError([peer('n1')])).toBe('');
  expect(describeLinkError([peer('n1'), peer('n3', 'node n2 has a new disk')])).toBe(' (n3: node n2 has a new disk)');
});
