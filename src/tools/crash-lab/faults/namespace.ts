/**
 * Network failures of nodes in network namespaces: disconnected and flapping cables, and packet filters for one
 * direction. They also affect clients, which receive no error from the unreachable node.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { Lab, LabNode } from '../lab.ts';
import type { Direction } from '../namespaces.ts';
import type { Evidence, Fault } from './fault.ts';
import { leaderChange } from './kill.ts';
import { type Interruption, whileInterrupted } from './network.ts';

/** The longest outage. Some outages are long enough for ARP entries to expire. */
const OUTAGE_MS_MAX = 5_000;
const CONNECT_TIMEOUT_MS = 300;
const FLAPS = 10;

const FILTERED: Interruption = {
  unit: 'packets dropped by a node',
  lost: (lab) => lab.namespaces.dropped(),
  heal: (lab) => lab.namespaces.heal(),
};

export const NAMESPACES: readonly Fault[] = [
  fault('cable of the leader pulled', async (lab) => {
    const before = await lab.leadership();
    return whilePulled(lab, before.leader, () => leaderChange(lab, before));
  }),
  fault('cable of a follower pulled', async (lab) => {
    const follower = await lab.pick('follower');
    return whilePulled(lab, follower, async () => {
      await lab.moreAcks(200);
      return { tookEffect: true, detail: `${follower.node.id} alone for 200 acknowledgements` };
    });
  }),
  fault('flapping cable of a node', async (lab) => {
    const { node } = await lab.pick(lab.random.chance(0.5) ? 'leader' : 'follower');
    let outages = 0;
    for (let flap = 0; flap < FLAPS; flap++) {
      await lab.namespaces.pullCable(node.id);
      if (await isUnreachable(node, 50 + lab.random.below(CONNECT_TIMEOUT_MS))) outages++;
      await lab.namespaces.plugCable(node.id);
      await delay(lab.random.below(CONNECT_TIMEOUT_MS));
    }
    return { tookEffect: outages === FLAPS, detail: `${node.id} was unreachable ${outages} times` };
  }),
  fault('leader that nobody hears', (lab) => leaderFiltered(lab, 'out')),
  fault('leader that hears nobody', (lab) => leaderFiltered(lab, 'in')),
  fault('one way cut between leader and follower', async (lab) => {
    const { leader } = await lab.leadership();
    const follower = lab.random.pick(lab.others(leader));
    const [from, to] = lab.random.chance(0.5) ? [leader, follower] : [follower, leader];
    return whileInterrupted(lab, FILTERED, async () => {
      await lab.namespaces.drop(to.node.id, 'in', from.node.id);
      await lab.moreAcks(300);
      await delay(lab.random.below(OUTAGE_MS_MAX));
      return { tookEffect: true, detail: `${to.node.id} received nothing from ${from.node.id}` };
    });
  }),
];

function fault(name: string, run: Fault['run']): Fault {
  return { name: `namespace: ${name}`, group: 'namespace', needsImages: false, events: 1, run };
}

async function leaderFiltered(lab: Lab, direction: Direction): Promise<Evidence> {
  const before = await lab.leadership();
  return whileInterrupted(lab, FILTERED, async () => {
    await lab.namespaces.drop(before.leader.node.id, direction);
    return leaderChange(lab, before);
  });
}

async function whilePulled(lab: Lab, { node }: LabNode, work: () => Promise<Evidence>): Promise<Evidence> {
  await lab.namespaces.pullCable(node.id);
  try {
    const wasUnreachable = await isUnreachable(node, CONNECT_TIMEOUT_MS);
    const { tookEffect, detail } = await work();
    await delay(lab.random.below(OUTAGE_MS_MAX));
    const found = wasUnreachable ? 'running but unreachable' : 'still reachable';
    return { tookEffect: tookEffect && wasUnreachable && node.isRunning, detail: `${detail}; ${node.id} was ${found}` };
  } finally {
    await lab.namespaces.heal();
  }
}

/** True if a connection attempt gets neither a confirmation nor an error within `ms`. */
async function isUnreachable({ host, clientPort: port }: LabNode['node'], ms: number): Promise<boolean> {
  const socket = connect({ host, port });
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(ms) });
    return false;
  } catch (error) {
    return (error as Error).name === 'AbortError';
  } finally {
    socket.destroy();
  }
}
