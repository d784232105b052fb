/**
 * A client that changes the members of the cluster: it adds a machine, then removes or replaces another one, or removes
 * one first, so that there are too few for some time. Some are drained before. It repeats each request until the change
 * is done: if the cluster cannot finish a change, the run fails.
 */
import type { Prng } from '../../raft/support/prng.ts';
import { destroyIdentity } from '../faults/file-faults.ts';
import type { Harm } from '../faults/harm.ts';
import type { View } from '../invariants/view.ts';
import type { SimCluster } from '../world/cluster.ts';
import { peerAddressOf } from '../world/peer-network.ts';
import { failure, type SimClient } from './client-world.ts';

/** The machines of the run. */
export interface Machines {
  /** Starts a new machine with an empty disk and returns its id. */
  addMachine(): string;
  /** Stops a member for good, by destroying the identity on its disk. */
  lose(id: string): Promise<void>;
  /** Removes a machine that has left the cluster, unless it is lost already. */
  removeMachine(id: string): void;
  /** Machines that may be removed. */
  removable(): readonly string[];
  /** Prepares the removal of a machine before another one is added. Returns false if that is not safe now. */
  beginShrinking(): boolean;
  /** Whether the machine can be lost now without notice. */
  canBeLost(id: string): boolean;
  /** The state of each member as each running node sees it. */
  states(): readonly ReadonlyMap<string, string>[];
  /** Whether the newest catalog has removed it. */
  hasLeft(id: string): boolean;
  /** Whether a change is in progress. */
  isChanging: boolean;
}

export function machinesOf(cluster: SimCluster, harm: Harm, view: View, mayLose: boolean, random: Prng): Machines {
  return {
    isChanging: false,
    addMachine: () => cluster.addMachine(),
    lose: (id) => {
      cluster.lose(id);
      return destroyIdentity(cluster.node(id), random);
    },
    removeMachine: (id) => {
      cluster.removeMachine(id);
      harm.isShrinkingToTwo = false;
    },
    // A replica that finds its active segment damaged has no vote. If its only peer has trimmed those entries, it can
    // neither be repaired nor rejoin. One that finds a forged entry cannot rejoin with a single peer either.
    beginShrinking: () => {
      if (cluster.nodes.size > 3) return true;
      harm.isShrinkingToTwo = ![...cluster.nodes.values()].some(
        ({ id, faults }) => (faults.mayHaveLatentDamage || faults.hasForgedEntry) && harm.damagedGroups(id).length > 0,
      );
      return harm.isShrinkingToTwo;
    },
    // Disk faults keep a target. They may move to a machine that is leaving, or away from a damaged one.
    removable: () => [...cluster.nodes.keys()].filter((id) => id !== harm.unlucky),
    // No machine is lost while others are kept down.
    canBeLost: (id) =>
      mayLose && [...cluster.nodes.values()].every(({ isKeptDown }) => !isKeptDown) && harm.isSpare(id),
    states: () =>
      [...cluster.running()].map(
        ({ broker }) => new Map(broker.api.cluster().nodes.map(({ id, state }) => [id, state])),
      ),
    hasLeft: (id) => view.catalog.isGone(id),
  };
}

const MEMBER_STATES = ['member', 'drained'];

export async function changeMembers(it: SimClient, machines: Machines, mayRemoveFirst: boolean): Promise<void> {
  const { world, random, sdk } = it;
  for (;;) {
    await it.sleep(100 + random.below(1_500));
    if (world.isHealed) return;
    machines.isChanging = true;
    const isShort = mayRemoveFirst && random.chance(0.5) && machines.beginShrinking();
    if (isShort) {
      const first = random.pick(machines.removable());
      await repeat(
        it,
        () => sdk.admin.removeNode(first),
        () => machines.hasLeft(first),
      );
      count(it, 'member removed first');
      machines.removeMachine(first);
    }
    const newcomer = machines.addMachine();
    const isMember = (states: ReadonlyMap<string, string>): boolean =>
      MEMBER_STATES.includes(states.get(newcomer) ?? '');
    await repeat(
      it,
      () => sdk.admin.addNode(newcomer, peerAddressOf(newcomer)),
      () => machines.states().some(isMember),
    );
    count(it, 'member added');
    if (!isShort) await removeOne(it, machines, newcomer, isMember);
    machines.isChanging = false;
  }
}

async function removeOne(
  it: SimClient,
  machines: Machines,
  newcomer: string,
  isMember: (states: ReadonlyMap<string, string>) => boolean,
): Promise<void> {
  const { random, sdk } = it;
  const leaver = random.pick(machines.removable().filter((id) => id !== newcomer));
  // A node that knows the new machine and not the removed one has applied the removal.
  const isGone = (states: ReadonlyMap<string, string>): boolean =>
    isMember(states) && (states.get(leaver) ?? 'unknown') === 'unknown';
  const hasLeft = (): boolean => machines.states().some(isGone);
  if (random.chance(0.3)) await drain(it, leaver);
  if (random.chance(0.5)) {
    const isLost = machines.canBeLost(leaver);
    if (isLost) await machines.lose(leaver);
    await repeat(it, () => sdk.admin.replaceNode(leaver, newcomer), hasLeft);
    count(it, isLost ? 'lost member replaced' : 'member replaced');
  } else {
    await repeat(it, () => sdk.admin.removeNode(leaver), hasLeft);
    count(it, 'member removed');
  }
  machines.removeMachine(leaver);
}

/** Tried once: nothing depends on its success. */
async function drain(it: SimClient, id: string): Promise<void> {
  it.countOperation();
  try {
    await it.sdk.admin.drainNode(id, true);
    count(it, 'drain');
  } catch (error) {
    failure(error);
  }
}

/** Repeats the request until its effect is visible. Refusals and unknown results do not matter. */
async function repeat(it: SimClient, act: () => Promise<void>, condition: () => boolean): Promise<void> {
  while (!condition()) {
    it.countOperation();
    try {
      await act();
    } catch (error) {
      failure(error);
    }
    await it.sleep(20 + it.random.below(200));
  }
}

function count({ world }: SimClient, what: string): void {
  world.done[what] = (world.done[what] ?? 0) + 1;
}
