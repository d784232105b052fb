/**
 * The rebalances of a group whose members divide the partitions themselves, as in Kafka's classic protocol. A rebalance
 * has two phases: all members join, and get a new generation; then one of them sends the assignments.
 *
 * Invariant: once a member of a generation has read its positions, no commit of an earlier generation takes effect.
 * A commit is checked and proposed in one synchronous step, so it precedes the next generation in the log. The members
 * of a generation are stored before any of them hears of it, so the next coordinator refuses the same commits. A member
 * that has left stays stored until then: if the next coordinator accepts its commit, nobody else has its partitions.
 *
 * Subscriptions and assignments are only in memory. The next coordinator starts a rebalance when it needs them.
 */
import assert from 'node:assert';
import { Background } from '../../../base/background.ts';
import type { Env, TimerHandle } from '../../../base/env.ts';
import { isSilent } from '../../../broker/nodes/running-time.ts';
import { LogError } from '../../../protocol/index.ts';
import {
  type ClassicState,
  type Joined,
  type KafkaGroupCaller,
  KafkaGroupRefusal,
  type MemberClaim,
  type MemberName,
} from '../kafka-requests.ts';
import { CHANGE_FAILED } from '../logdrive-protocol/group-leader.ts';
import type { CoordinatorCommand, GroupConsumer } from '../machine/index.ts';
import {
  describeMember,
  electLeader,
  electProtocol,
  hasSameProtocols,
  joinCommandOf,
  type Member,
  NO_BYTES,
  recoveredMember,
  type Subscriber,
  sharedProtocols,
  storedIdOf,
} from './classic-member.ts';

/** The first member waits this long, so that members which start together cause one rebalance. */
const GATHER_MS = 100;
/** How long tools still see a group that has neither members nor positions. */
const EMPTY_MS = 600_000;
const LOGGED_MEMBERS_MAX = 20;

type LiveState = Exclude<ClassicState, 'Dead'>;

const NEXT_STATES: Readonly<Record<LiveState, readonly LiveState[]>> = {
  Empty: ['PreparingRebalance'],
  PreparingRebalance: ['CompletingRebalance', 'Empty'],
  CompletingRebalance: ['Stable', 'PreparingRebalance', 'Empty'],
  Stable: ['PreparingRebalance', 'Empty'],
};

export interface ClassicGroupParts {
  readonly name: string;
  readonly env: Env;
  /** The running time of this process, as of the last tick. */
  nowMs(): number;
  /** Proposes the commands synchronously, and resolves when they are applied. */
  store(commands: readonly CoordinatorCommand[]): Promise<unknown>;
}

export class ClassicGroup {
  readonly #parts: ClassicGroupParts;
  readonly #members = new Map<string, Member>();
  /** The members that the log has or may get. */
  readonly #stored = new Set<string>();
  readonly #emptying: Background;
  #state: LiveState = 'Empty';
  #stateSinceMs: number;
  #generation = 0;
  /** The event that began the latest rebalance. */
  #cause = '';
  /** Resolves when the present generation is stored. */
  #storing: Promise<void> = Promise.resolve();
  #leader = '';
  #protocol = '';
  #gathering: TimerHandle | undefined;

  /** @param stored The members that an earlier coordinator has stored. */
  constructor(parts: ClassicGroupParts, stored: readonly GroupConsumer[] = []) {
    this.#parts = parts;
    this.#emptying = new Background(parts.env.logger, CHANGE_FAILED);
    this.#stateSinceMs = parts.nowMs();
    if (stored.length === 0) return;
    for (const member of stored.map((consumer) => recoveredMember(consumer, parts.nowMs()))) {
      this.#members.set(member.member, member);
      this.#stored.add(member.member);
    }
    const generations = new Set(stored.map(({ startedAtMs }) => startedAtMs));
    this.#generation = Math.max(...generations);
    // A generation that was stored in part has been sent to nobody.
    if (generations.size > 1) this.rebalance('the coordinator moved during a rebalance');
    else this.#state = 'Stable';
  }

  get state(): ClassicState {
    return this.#state;
  }

  get generation(): number {
    return this.#generation;
  }

  get protocol(): string {
    return this.#protocol;
  }

  get leader(): string {
    return this.#leader;
  }

  get members(): readonly Member[] {
    return [...this.#members.values()];
  }

  member(id: string): Member | undefined {
    return this.#members.get(id);
  }

  /** Whether it has members, in memory or in the log. */
  get isInUse(): boolean {
    return this.#members.size + this.#stored.size > 0;
  }

  /** Whether the log may still have a member that has left. */
  get hasPendingRemovals(): boolean {
    return [...this.#stored].some((id) => !this.#members.has(id));
  }

  /** This node has lost the leadership. */
  end(): void {
    this.#gathering?.cancel();
    for (const { waiting } of this.#members.values()) waiting?.end(new LogError('NOT_LEADER'));
  }

  /** @returns whether the group is still needed. */
  tick(): boolean {
    const { members } = this;
    const nowMs = this.#parts.nowMs();
    if (members.length === 0) {
      if (this.isInUse) this.#emptying.run(() => this.#store([]));
      return this.isInUse || nowMs - this.#stateSinceMs < EMPTY_MS;
    }
    const limitMs = Math.max(...members.map(({ rebalanceMs }) => rebalanceMs));
    const isOverdue = this.#state !== 'Stable' && isSilent(this.#stateSinceMs, limitMs, nowMs);
    const gone = members.filter(
      (each) => !each.waiting && (isOverdue || isSilent(each.heardMs, each.sessionMs, nowMs)),
    );
    if (gone.length > 0) {
      const fields = { consumerGroup: this.#parts.name, consumers: gone.map(({ member }) => storedIdOf(member)) };
      this.#parts.env.logger.warn(fields, 'consumers were silent for too long');
      this.remove(gone, `${gone[0]!.member} timed out`);
    }
    return true;
  }

  /** Finds a member by its id, or without one by its instance. @throws KafkaGroupRefusal if the id is not valid. */
  find({ member: id, instance }: MemberName): Member | undefined {
    const known = this.#members.get(id);
    if (known !== undefined && (instance === '' || instance === known.instance)) return known;
    const successor = instance === '' ? undefined : this.members.find((each) => each.instance === instance);
    if (id === '') return successor;
    throw new KafkaGroupRefusal(successor === undefined ? 'unknown-member' : 'replaced');
  }

  /** Admits or refuses the member synchronously. @throws KafkaGroupRefusal */
  join(request: Subscriber, { signal, tag }: KafkaGroupCaller): Promise<Joined> {
    const before = this.find(request);
    const others = this.members.filter((other) => other !== before && other.protocols.length > 0);
    const isOtherType =
      request.protocolType === '' || others.some((other) => other.protocolType !== request.protocolType);
    if (isOtherType || sharedProtocols([request, ...others]).length === 0)
      throw new KafkaGroupRefusal('other-protocol');
    const isNew = request.member === '';
    const name = {
      member: isNew ? this.#newId(request) + tag : request.member,
      instance: (before ?? request).instance,
    };
    const member: Member = { ...request, ...name, heardMs: this.#parts.nowMs(), assignment: before?.assignment };
    before?.waiting?.end(new KafkaGroupRefusal(isNew ? 'replaced' : 'rebalancing'));
    if (isNew && before !== undefined) this.#members.delete(before.member);
    this.#members.set(member.member, member);
    const unchanged = before && (isNew ? this.#restart(before, member) : this.#repeat(before, member));
    if (unchanged !== undefined) return unchanged;
    if (this.#state === 'Empty') this.#gather();
    const joined = this.#wait<Joined>(member, 'join', signal, () => {
      // A new member does not know its id yet, so it cannot come back under it.
      if (isNew && before === undefined) this.remove([member], `${member.member} disconnected`);
    });
    this.rebalance(`${member.member} ${before === undefined ? 'joined' : 'joined again'}`);
    return joined;
  }

  /** @returns the member's assignment. @throws KafkaGroupRefusal */
  async sync(
    claim: MemberClaim,
    assignments: ReadonlyMap<string, Uint8Array>,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    const member = this.#renew(claim);
    if (this.#state === 'Stable' && member.assignment === undefined) this.rebalance('the coordinator moved');
    if (this.#state === 'PreparingRebalance') throw new KafkaGroupRefusal('rebalancing');
    if (this.#state === 'CompletingRebalance' && member.member === this.#leader) {
      this.#enter('Stable');
      for (const each of this.#members.values()) {
        each.assignment = assignments.get(each.member) ?? NO_BYTES;
        each.waiting?.end(each.assignment);
      }
    }
    return member.assignment ?? (await this.#wait<Uint8Array>(member, 'sync', signal));
  }

  /** @throws KafkaGroupRefusal */
  heartbeat(claim: MemberClaim): void {
    this.#renew(claim);
    if (this.#state === 'PreparingRebalance') throw new KafkaGroupRefusal('rebalancing');
  }

  async leave(member: Member, how: 'left' | 'was removed'): Promise<void> {
    this.remove([member], `${member.member} ${how}`);
    if (this.#members.size === 0) await this.#store([]);
  }

  /** The caller must propose the commit in the same synchronous step. @throws KafkaGroupRefusal, LogError NOT_YET */
  expectCommitter(claim: MemberClaim): void {
    if (claim.generation < 0 && this.#members.size === 0) {
      // Otherwise, a member that is still stored could undo this commit on the next coordinator.
      if (this.isInUse) throw new LogError('NOT_YET', 'The last members of the group are being removed.');
      return;
    }
    this.#renew(claim);
    if (this.#state === 'CompletingRebalance') throw new KafkaGroupRefusal('rebalancing');
  }

  /** Renews the session of a member of the present generation. */
  #renew(claim: MemberClaim): Member {
    const member = claim.member === '' ? undefined : this.find(claim);
    if (member === undefined) throw new KafkaGroupRefusal('unknown-member');
    if (claim.generation !== this.#generation) throw new KafkaGroupRefusal('old-generation');
    member.heardMs = this.#parts.nowMs();
    return member;
  }

  /** An id is random, so a generation number never repeats together with one. */
  #newId({ instance, clientId }: Subscriber): string {
    const label = (instance || clientId).slice(0, 100).replace(/[^\w.-]/g, '_');
    return `${label}-${Buffer.from(this.#parts.env.random.bytes(10)).toString('hex')}`;
  }

  /** A static member that restarts with the same topics gets its partitions back without a rebalance. */
  #restart(before: Member, member: Member): Promise<Joined> | undefined {
    const isSame = member.assignment !== undefined && before.topics?.join() === member.topics?.join();
    if (this.#state !== 'Stable' || !isSame || electProtocol(this.members) !== this.#protocol) return undefined;
    const replacedLeader = before.member === this.#leader ? before.member : undefined;
    if (replacedLeader !== undefined) this.#leader = member.member;
    this.#storing = this.#store([member]);
    return this.#whenStored(member).then((joined) => ({ ...joined, replacedLeader }));
  }

  /** A member that has missed its response gets it again. The leader of a stable group joins to ask for a rebalance. */
  #repeat(before: Member, member: Member): Promise<Joined> | undefined {
    const isCurrent =
      this.#state === 'CompletingRebalance' || (this.#state === 'Stable' && member.member !== this.#leader);
    return isCurrent && hasSameProtocols(before, member) ? this.#whenStored(member) : undefined;
  }

  async #whenStored({ member }: Member): Promise<Joined> {
    const members = member === this.#leader ? this.members.map((each) => describeMember(each, this.#protocol)) : [];
    const joined = { generation: this.#generation, leader: this.#leader, protocol: this.#protocol, member, members };
    await this.#storing;
    return joined;
  }

  #wait<T>(member: Member, phase: 'join' | 'sync', signal: AbortSignal, onAbandoned?: () => void): Promise<T> {
    member.waiting?.end(new KafkaGroupRefusal('rebalancing'));
    return new Promise((resolve, reject) => {
      const end = (result: unknown): void => {
        signal.removeEventListener('abort', abandon);
        member.waiting = undefined;
        member.heardMs = this.#parts.nowMs();
        if (result instanceof Error) reject(result);
        else resolve(result as T);
      };
      const abandon = (): void => {
        end(new LogError('DRAINING'));
        onAbandoned?.();
      };
      signal.addEventListener('abort', abandon);
      member.waiting = { phase, end };
    });
  }

  #gather(): void {
    this.#gathering ??= this.#parts.env.timers.after(GATHER_MS, () => {
      this.#gathering = undefined;
      this.#completeIfJoined();
    });
  }

  #enter(state: LiveState): void {
    assert((state === 'Empty') === (this.#members.size === 0), 'a group is Empty exactly while it has no members');
    if (state === this.#state) return;
    assert(NEXT_STATES[this.#state].includes(state), `a group cannot go from ${this.#state} to ${state}`);
    this.#stateSinceMs = this.#parts.nowMs();
    this.#state = state;
  }

  /** The members stay in the log until the next generation, or until the next tick of an empty group. */
  remove(members: readonly Member[], cause: string): void {
    for (const { member, waiting } of members) {
      this.#members.delete(member);
      waiting?.end(new KafkaGroupRefusal('unknown-member'));
    }
    this.rebalance(cause);
  }

  rebalance(cause: string): void {
    if (this.#state !== 'PreparingRebalance') this.#cause = cause;
    this.#enter(this.#members.size === 0 ? 'Empty' : 'PreparingRebalance');
    for (const { waiting } of this.#members.values()) {
      if (waiting?.phase === 'sync') waiting.end(new KafkaGroupRefusal('rebalancing'));
    }
    this.#completeIfJoined();
  }

  #completeIfJoined(): void {
    const { members } = this;
    if (this.#state !== 'PreparingRebalance' || this.#gathering || !members.every(({ waiting }) => waiting)) return;
    this.#enter('CompletingRebalance');
    this.#generation += 1;
    this.#leader = electLeader(members, this.#leader);
    this.#protocol = electProtocol(members);
    this.#storing = this.#storeGeneration(members);
    for (const member of members) {
      assert(member.waiting?.phase === 'join', 'every member of a new generation has asked to join it');
      member.assignment = undefined;
      member.waiting.end(this.#whenStored(member));
    }
  }

  async #storeGeneration(members: readonly Member[]): Promise<void> {
    const fields = {
      consumerGroup: this.#parts.name,
      generation: this.#generation,
      cause: this.#cause,
      members: members.length,
      consumers: members.slice(0, LOGGED_MEMBERS_MAX).map(({ member }) => storedIdOf(member)),
    };
    await this.#store(members);
    this.#parts.env.logger.info(fields, 'a Kafka group has a new generation');
  }

  /** Stores these members, and removes those that have left. After a failure, the group rebalances. */
  async #store(members: readonly Member[]): Promise<void> {
    const { name: group } = this.#parts;
    const gone = [...this.#stored].filter((id) => !this.#members.has(id));
    const commands = members.map((member) => joinCommandOf(group, this.#generation, member));
    // The removal comes last, so that the rest of an old generation never looks complete.
    if (gone.length > 0) commands.push({ kind: 'remove', group, consumers: gone.map(storedIdOf) });
    for (const { member } of members) this.#stored.add(member);
    try {
      await this.#parts.store(commands);
      for (const id of gone) this.#stored.delete(id);
    } catch (error) {
      this.rebalance('the members could not be stored');
      throw error;
    }
  }
}
