/** The status messages between nodes: only news at a change, and everything every few seconds. */
import { describe, expect, test } from 'vitest';
import { Gossip } from '../../src/cluster/gossip.ts';
import { type CallOf, decodeHead, encodeCall } from '../../src/cluster/index.ts';
import { Leaders } from '../../src/cluster/leaders.ts';
import type { PeerDescription, Peers } from '../../src/cluster/peers.ts';
import { SimTime, simEnv } from '../broker/support/sim-env.ts';

/** The group in which a replica of this node follows b. */
const FOLLOWED = 5_003;
const GROUPS = 1_000;

/** Node a, which leads a thousand groups and has reported all of them to b. */
async function told(): Promise<{ gossip: Gossip; leaders: Leaders; time: SimTime; calls: CallOf<'status'>[] }> {
  const time = new SimTime();
  const leaders = new Leaders();
  for (let groupId = 1; groupId <= GROUPS; groupId += 1) leaders.learn(groupId, { term: 1, leader: 'a' });
  const calls: CallOf<'status'>[] = [];
  const list = [{ id: 'b', isUp: true }] as unknown as readonly PeerDescription[];
  const call: Peers['call'] = async (_to, _method, body) => {
    calls.push(decodeHead(Buffer.concat(body)).head as CallOf<'status'>);
    return Buffer.concat(encodeCall({ leads: [], mayLead: true, groups: [] }));
  };
  const env = simEnv(time, 1, []);
  const peers = { list, call } as unknown as Peers;
  const gossip = new Gossip({
    nodeId: 'a',
    env,
    clock: { ownMs: () => time.nowMs, learn: () => undefined },
    peers,
    leaders,
    mayLead: () => true,
    isOnlySlow: () => false,
    isFull: () => false,
    members: () => [],
    onMembers: () => undefined,
    lagging: () => [],
    onLagging: () => undefined,
    isDeleted: () => false,
    followedLeader: (groupId) => (groupId === FOLLOWED ? 'b' : undefined),
  });
  await time.advance(10);
  gossip.tick();
  expect(calls.map(({ leads }) => leads.length)).toEqual([GROUPS]);
  // The answer to this status must arrive before the test begins.
  await new Promise((resolve) => setImmediate(resolve));
  calls.length = 0;
  return { gossip, leaders, time, calls };
}

describe('gossip', () => {
  test('sends only the new leadership, not all others again', async () => {
    const { gossip, leaders, calls } = await told();
    leaders.learn(7, { term: 2, leader: 'a' });
    gossip.hasNews(7);
    gossip.tick();
    gossip.tick();
    expect(calls).toMatchObject([{ leads: [{ groupId: 7, term: 2 }], mayLead: true, groups: [], isNews: true }]);
  });

  test('does not send a leadership that was lost before the next tick', async () => {
    const { gossip, leaders, calls } = await told();
    leaders.learn(7, { term: 2, leader: 'a' });
    gossip.hasNews(7);
    leaders.learn(7, { term: 3, leader: 'c' });
    gossip.tick();
    expect(calls).toMatchObject([{ leads: [] }]);
  });

  test('sends only news with a request for the offsets of some groups', async () => {
    const { gossip, leaders } = await told();
    leaders.learn(7, { term: 2, leader: 'a' });
    gossip.hasNews(7);
    expect(gossip.about([3, 4])).toEqual({ ...gossip.news(), groups: [3, 4] });
    expect(gossip.about([3, 4]).leads).toEqual([{ groupId: 7, term: 2 }]);
  });

  test('sends everything every few seconds, in case a message was lost', async () => {
    const { gossip, time, calls } = await told();
    await time.advance(5_000);
    gossip.tick();
    expect(calls.map(({ leads }) => leads.length)).toEqual([GROUPS]);
  });
});

test('a whole status ends the leaderships that it does not list, and news end none', async () => {
  const { gossip, leaders } = await told();
  const status = (groups: number[]) => ({ leads: groups.map((groupId) => ({ groupId, term: 2 })), mayLead: true });
  const led = (): number[] => leaders.ledBy('b').map(({ groupId }) => groupId);
  gossip.learnFrom('b', status([5_001, 5_002, FOLLOWED]));
  gossip.learnFrom('b', { ...status([]), isNews: true });
  await gossip.exchange('b', gossip.news());
  expect(led()).toEqual([5_001, 5_002, FOLLOWED]);
  gossip.learnFrom('b', status([5_001]));
  expect(led()).toEqual([5_001, FOLLOWED]);
  await gossip.exchange('b');
  expect(led()).toEqual([FOLLOWED]);
});

test('the answer to a whole status does not end a leadership that was reported after the request', async () => {
  const { gossip, leaders } = await told();
  const news = (term: number) => ({ leads: [{ groupId: 5_001, term }], mayLead: true, isNews: true });
  gossip.learnFrom('b', news(2));
  const answered = gossip.exchange('b');
  gossip.learnFrom('b', news(3));
  await answered;
  expect(leaders.ledBy('b')).toEqual([{ groupId: 5_001, term: 3 }]);
});
