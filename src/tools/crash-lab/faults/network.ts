/**
 * Network failures between nodes: an isolated node, one direction only, or a single link. Each fault exists with relays
 * that discard bytes and with a packet filter. There are also slow links, packet loss, and connections that are reset.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { connect, LogError, utf8 } from '../../../client/index.ts';
import { eventually } from '../eventually.ts';
import type { Lab, LabNode } from '../lab.ts';
import type { Direction, Relay } from '../relay.ts';
import type { Evidence, Fault, FaultGroup } from './fault.ts';
import { leaderChange } from './kill.ts';

const SLOW_MS = 60;
const CATALOG_WITHIN_MS = 30_000;
const RESETS = 10;
const PACKETS_LOST_SHARE = 0.2;

/** A way to interrupt the network, with a measure for its effect. */
export interface Interruption {
  readonly unit: string;
  /** Amount lost since the last heal(), in `unit`. */
  lost(lab: Lab): Promise<number>;
  heal(lab: Lab): Promise<void>;
}

interface Cut extends Interruption {
  readonly group: FaultGroup;
  cut(lab: Lab, relay: Relay, direction: Direction): Promise<void>;
}

const DISCARDED: Cut = {
  group: 'partition',
  unit: 'bytes lost between nodes',
  cut: async (_, relay, direction) => relay.cut(direction),
  lost: async (lab) => lab.relays.reduce((sum, relay) => sum + relay.lostBytes, 0),
  heal: async (lab) => {
    for (const relay of lab.relays) relay.heal();
  },
};

const DROPPED: Cut = {
  group: 'packet filter',
  unit: 'packets lost between nodes',
  cut: async (lab, relay, direction) => (await lab.packetFilter()).drop(relay, direction),
  lost: async (lab) => (await lab.packetFilter()).dropped(),
  heal: async (lab) => (await lab.packetFilter()).heal(),
};

export const PARTITIONS: readonly Fault[] = [
  ...cutsBy(DISCARDED),
  fault('partition', "link to the catalog's leader cut", catalogLinkCut),
  fault('partition', 'slow links', async (lab) => {
    for (const relay of lab.relays) relay.delay(SLOW_MS);
    await lab.moreAcks(50);
    await DISCARDED.heal(lab);
    return { tookEffect: true, detail: `every byte between nodes ${SLOW_MS} ms late for 50 acknowledgements` };
  }),
  fault('partition', 'connections broken in the middle of frames', async (lab) => {
    const before = lab.relays.reduce((sum, relay) => sum + relay.resets, 0);
    for (let n = 0; n < RESETS; n++) {
      for (const relay of lab.relays) relay.reset();
      await delay(20 + lab.random.below(100));
    }
    const resets = lab.relays.reduce((sum, relay) => sum + relay.resets, 0) - before;
    return { tookEffect: resets > 0, detail: `${resets} connections` };
  }),
];

export const PACKET_FILTERS: readonly Fault[] = [
  ...cutsBy(DROPPED),
  fault('packet filter', 'a fifth of all packets lost', async (lab) => {
    const filter = await lab.packetFilter();
    const work = async (): Promise<Evidence> => {
      for (const relay of lab.relays) {
        for (const direction of ['there', 'back'] as const) await filter.drop(relay, direction, PACKETS_LOST_SHARE);
      }
      await lab.moreAcks(200);
      return { tookEffect: true, detail: 'on every link, for 200 acknowledgements' };
    };
    return whileInterrupted(lab, DROPPED, work);
  }),
];

function fault(group: FaultGroup, name: string, run: Fault['run']): Fault {
  return { name: `${group}: ${name}`, group, needsImages: false, events: 1, run };
}

function cutsBy(cut: Cut): readonly Fault[] {
  const { group } = cut;
  return [
    fault(group, 'leader cut off', (lab) => leaderCut(lab, cut, 'both')),
    fault(group, 'leader that is not heard', (lab) => leaderCut(lab, cut, 'out')),
    fault(group, 'leader that does not hear', (lab) => leaderCut(lab, cut, 'in')),
    fault(group, 'follower cut off', async (lab) => {
      const follower = await lab.pick('follower');
      return whileInterrupted(lab, cut, async () => {
        for (const other of lab.others(follower)) await cutBetween(lab, cut, follower, other, 'both');
        await lab.moreAcks(200);
        return { tookEffect: true, detail: `${follower.node.id} alone for 200 acknowledgements` };
      });
    }),
    fault(group, 'one link cut', async (lab) => {
      const { leader } = await lab.leadership();
      const other = lab.random.pick(lab.others(leader));
      return whileInterrupted(lab, cut, async () => {
        await cutBetween(lab, cut, leader, other, 'both');
        await lab.moreAcks(300);
        await delay(500);
        return { tookEffect: true, detail: `${leader.node.id} and ${other.node.id}` };
      });
    }),
  ];
}

/** 'out': data that the node sends; 'in': data that it receives. */
type Way = 'in' | 'out' | 'both';

async function leaderCut(lab: Lab, cut: Cut, way: Way): Promise<Evidence> {
  const before = await lab.leadership();
  return whileInterrupted(lab, cut, async () => {
    for (const other of lab.others(before.leader)) await cutBetween(lab, cut, before.leader, other, way);
    return leaderChange(lab, before);
  });
}

/** A topic is deleted while one node cannot reach the catalog's leader. That node must learn of it from the third. */
async function catalogLinkCut(lab: Lab): Promise<Evidence> {
  // The logs of the lab's own topics have fixed numbers, so they are created first.
  await lab.keys();
  const timeoutMs = CATALOG_WITHIN_MS;
  const leader = await eventually(
    async () => {
      const { catalogLeader } = (await lab.nodes[0]!.node.get('/v1/cluster')) as { readonly catalogLeader?: string };
      return lab.nodes.find(({ node }) => node.id === catalogLeader);
    },
    { what: "the catalog's leader", timeoutMs },
  );
  const other = lab.random.pick(lab.others(leader));
  await using viaLeader = await connect(`ws://${leader.node.address}`, { discover: false });
  await using viaOther = await connect(`ws://${other.node.address}`, { discover: false });
  const { name } = await viaOther.admin.createTopic({ name: 'lab-deleted' });
  const append = (): Promise<unknown> => viaOther.topic(name, utf8).append({ value: 'record' });
  await append();
  return await whileInterrupted(lab, DISCARDED, async () => {
    await cutBetween(lab, DISCARDED, leader, other, 'both');
    await viaLeader.admin.deleteTopic(name);
    const outcome = await append().catch((error: unknown) => error);
    if (!LogError.is(outcome)) throw new Error(`${other.node.id} did not refuse a record for a deleted topic`);
    const isGone = async (): Promise<boolean> =>
      !JSON.stringify(await other.node.get('/v1/topics')).includes(`"${name}"`);
    await eventually(isGone, { what: `${other.node.id} to learn of the deletion`, timeoutMs });
    await lab.moreAcks(300);
    return { tookEffect: true, detail: `${leader.node.id} and ${other.node.id}; an append got ${outcome.code}` };
  });
}

/** Runs `work`, then ends the interruption. The fault had an effect only if data was lost. */
export async function whileInterrupted(
  lab: Lab,
  interruption: Interruption,
  work: () => Promise<Evidence>,
): Promise<Evidence> {
  const before = await interruption.lost(lab);
  try {
    const { tookEffect, detail } = await work();
    const lost = (await interruption.lost(lab)) - before;
    return { tookEffect: tookEffect && lost > 0, detail: `${detail}; ${lost} ${interruption.unit}` };
  } finally {
    await interruption.heal(lab);
  }
}

async function cutBetween(lab: Lab, cut: Cut, of: LabNode, other: LabNode, way: Way): Promise<void> {
  for (const { relay, initiator } of lab.relaysBetween(of, other)) {
    if (way !== 'in') await cut.cut(lab, relay, initiator === of ? 'there' : 'back');
    if (way !== 'out') await cut.cut(lab, relay, initiator === of ? 'back' : 'there');
  }
}
