/**
 * Processes that use the coordinator together, each in a slot of its own. While the faults last, they leave, die, are
 * started again, and stall or are cut off for shorter and longer than their session.
 */
import type { SimClient } from '../clients/client-world.ts';

/** The shortest session that a node accepts. */
export const SESSION_MS = 1_000;
const DISTURBED_EVERY_MS = 800;
const DISTURBANCES = ['left', 'killed', 'stalled', 'stalled for long', 'cut off', 'replaced'] as const;

/** What a member does. */
export interface Work {
  run(): Promise<void>;
  /** Has it finish what it does, and then end. */
  drain(): void;
}

export interface Member {
  readonly slot: string;
  readonly client: SimClient;
  readonly work: Work;
  hasEnded: boolean;
}

export interface MembersParts {
  /** Runs for the whole time. */
  readonly it: SimClient;
  readonly slots: readonly string[];
  /** Starts a process. */
  newClient(name: string): SimClient;
  workOf(client: SimClient, slot: string): Work;
}

export class Members {
  readonly #parts: MembersParts;
  /** The latest of each slot. */
  readonly #latest = new Map<string, Member>();
  readonly #all: Member[] = [];
  #silentUntilMs = 0;

  constructor(parts: MembersParts) {
    this.#parts = parts;
  }

  /** Starts a member in each slot without one. */
  startAll(): void {
    for (const slot of this.#parts.slots) if (this.#latest.get(slot)?.hasEnded !== false) this.start(slot);
  }

  disturbUntilHealed(): Promise<void> {
    return this.disturbUntil(() => this.#parts.it.world.isHealed);
  }

  async disturbUntil(isDone: () => boolean): Promise<void> {
    const { it, slots } = this.#parts;
    while (!isDone()) {
      await it.sleep(it.random.below(DISTURBED_EVERY_MS));
      const slot = it.random.pick(slots);
      const member = this.#latest.get(slot);
      if (member === undefined || member.hasEnded) this.start(slot);
      else this.#disturb(member);
    }
  }

  /** Delays everything that the member of this slot sends. */
  silence(slot: string, forMs: number): void {
    const { world, process } = this.#parts.it;
    for (const node of world.cluster.nodes.keys()) world.cluster.network.stall(slot, node, forMs);
    this.#silentUntilMs = Math.max(this.#silentUntilMs, process.scheduler.nowMs + forMs);
  }

  /**
   * Resolves when all members have ended. It first waits for the end of silence(): a member that cannot announce its
   * departure has in effect crashed, and its last long poll can still take a job for a whole lease.
   */
  async drain(): Promise<void> {
    const { it } = this.#parts;
    while (it.process.scheduler.nowMs < this.#silentUntilMs) await it.sleep(50);
    for (const { work } of this.#all) work.drain();
    while (this.#all.some(({ hasEnded }) => !hasEnded)) await it.sleep(50);
  }

  /** Starts a member, although the previous one of its slot may still run. */
  start(slot: string): void {
    const client = this.#parts.newClient(slot);
    const work = this.#parts.workOf(client, slot);
    const member: Member = { slot, client, work, hasEnded: false };
    this.#latest.set(slot, member);
    this.#all.push(member);
    client.process.in(0, 'client', () => {
      void work.run().then(async () => {
        await client.sdk.close();
        member.hasEnded = true;
      });
    });
  }

  #disturb(member: Member): void {
    const { random, world } = this.#parts.it;
    const { slot, client, work } = member;
    const what = random.pick(DISTURBANCES);
    const name = `member ${what}`;
    world.done[name] = (world.done[name] ?? 0) + 1;
    if (what === 'left') work.drain();
    else if (what === 'stalled') client.process.pause(random.below(SESSION_MS / 2));
    else if (what === 'stalled for long') client.process.pause(SESSION_MS * (1 + random.next()));
    else if (what === 'cut off') {
      const forMs = SESSION_MS * (0.5 + random.next());
      for (const node of world.cluster.nodes.keys()) {
        world.cluster.network.stall(slot, node, forMs);
        world.cluster.network.stall(node, slot, forMs);
      }
    } else {
      if (what === 'killed' || random.chance(0.5)) this.#kill(member);
      if (what === 'replaced') this.start(slot);
    }
  }

  #kill(member: Member): void {
    const { process, world } = member.client;
    process.end();
    world.cluster.clients.processOver(process);
    member.hasEnded = true;
  }
}
