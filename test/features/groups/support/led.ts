/** The leader's side of the coordinator on simulated time, with a log that a test can stop. */

import { SerialQueue } from '../../../../src/base/serial-queue.ts';
import { RemovalClock } from '../../../../src/broker/nodes/removal-clock.ts';
import { TICK_MS } from '../../../../src/broker/nodes/running-time.ts';
import { CoordinatorLeader } from '../../../../src/features/groups/coordinator-leader.ts';
import type { KnownTopics } from '../../../../src/features/groups/known-topics.ts';
import { Coordinator } from '../../../../src/features/groups/machine/index.ts';
import type { CoordinatorRequest, SyncAnswer, SyncRequest } from '../../../../src/features/groups/requests.ts';
import type { AppendOutcome } from '../../../../src/partition/index.ts';
import { type Life, type LogLine, SimTime, simEnv } from '../../../broker/support/sim-env.ts';

/** Topics by id, with their numbers of partitions. */
class Topics implements KnownTopics {
  version = 1;
  readonly #partitions = new Map<number, number>();
  readonly #deleted = new Set<number>();

  set(topicId: number, partitions: number): void {
    this.#partitions.set(topicId, partitions);
    this.version += 1;
  }

  delete(topicId: number): void {
    this.#partitions.delete(topicId);
    this.#deleted.add(topicId);
    this.version += 1;
  }

  all(): readonly { readonly id: number; readonly name: string }[] {
    return Array.from(this.#partitions.keys(), (id) => ({ id, name: this.nameOf(id) }));
  }

  listsGrowth(): boolean {
    return false;
  }

  partitionsOf(topicId: number): number {
    return this.#partitions.get(topicId) ?? 0;
  }

  isDeleted(topicId: number): boolean {
    return this.#deleted.has(topicId);
  }

  /** The tails of the partitions of the first topic. */
  tails: (number | undefined)[] = [];

  async tailsOf(): Promise<readonly (number | undefined)[]> {
    return this.tails;
  }

  openedAtMs(): number {
    return 0;
  }

  async fenceCount(): Promise<boolean> {
    return true;
  }

  async confirmedTailOf(_topicId: number, partition: number): Promise<number | undefined> {
    return partition < this.tails.length ? this.tails[partition] : 0;
  }

  idOf(name: string): number | undefined {
    return [...this.#partitions.keys()].find((id) => this.nameOf(id) === name);
  }

  nameOf(topicId: number): string {
    return `topic-${topicId}`;
  }
}

export const TOPIC = 1;

export interface LedOptions {
  readonly machine?: Coordinator;
  /** The topics of an earlier leader. */
  readonly topics?: Topics;
  /** The number of partitions of the topic. */
  readonly partitions?: number;
}

export class Led {
  readonly time: SimTime = new SimTime();
  readonly machine: Coordinator;
  readonly topics: Topics;
  readonly lines: LogLine[] = [];
  readonly life: Life = { isOver: false, skewMs: 0 };
  readonly leader: CoordinatorLeader;
  /** Commands in the log. */
  entries = 0;
  /** How often the leader yielded to the event loop. */
  turns = 0;
  /** Rounds that asked a majority. */
  rounds = 0;
  /** What becomes of commands; undefined: they are applied. */
  refusal: Exclude<AppendOutcome, { kind: 'appended' }> | undefined;
  isReplaced = false;
  /** How long a command takes to commit. */
  commitMs = 1;

  constructor({ machine = new Coordinator(), topics, partitions = 4 }: LedOptions = {}) {
    this.machine = machine;
    this.topics = topics ?? new Topics();
    if (topics === undefined) this.topics.set(TOPIC, partitions);
    this.entries = Math.max(0, ...[...machine.groups()].map(({ epoch }) => epoch));
    const metrics = { add: () => undefined, set: () => undefined, observe: () => undefined };
    const env = simEnv(this.time, 1, this.lines, this.life);
    this.leader = new CoordinatorLeader({
      env,
      metrics,
      topics: this.topics,
      classicExpiryMs: () => 0,
      appliedIndex: () => this.entries,
      tokenFloor: () => 0,
      removalClock: new RemovalClock(env.clock),
      machine,
      matcher: new SerialQueue(),
      nextTick: async () => {
        this.turns += 1;
      },
      log: {
        propose: async (command) => {
          await this.#delay(this.commitMs);
          if (this.refusal !== undefined) return this.refusal;
          this.entries += 1;
          const at = { index: this.entries, appendTimeMs: this.time.nowMs };
          const result = machine.apply(command, at);
          return { kind: 'appended', baseOffset: 0, term: 1, isDuplicate: false, ...at, result };
        },
        isLeading: async () => {
          this.rounds += 1;
          await this.#delay(1);
          return !this.isReplaced;
        },
      },
    });
    env.timers.every(TICK_MS, () => this.leader.tick());
  }

  #delay(ms: number): Promise<void> {
    return new Promise((resolve) => void this.time.add(ms, undefined, resolve));
  }

  sync(consumer: string, fields: Partial<SyncRequest> = {}): Promise<SyncAnswer> {
    const standard = {
      isLock: false,
      instance: '',
      startedAtMs: 0,
      topicIds: [TOPIC],
      seen: 0,
      released: [],
      waitMs: 0,
    };
    const times = { sessionMs: 10_000, revokeMs: 5_000 };
    const request = { kind: 'sync', group: 'g', consumer, ...standard, ...times, ...fields } as const;
    return this.leader.answer(request) as Promise<SyncAnswer>;
  }

  ask(request: CoordinatorRequest): Promise<unknown> {
    return this.leader.answer(request);
  }

  /** Advances time until the request is answered. */
  async wait<T>(answer: Promise<T>, withinMs = 60_000): Promise<T> {
    let isSettled = false;
    const settled = answer.finally(() => {
      isSettled = true;
    });
    settled.catch(() => undefined);
    for (let waited = 0; !isSettled && waited < withinMs; waited += 5) await this.time.advance(5);
    if (!isSettled) throw new Error(`no answer within ${withinMs} ms`);
    return await settled;
  }

  /** Joins, and gets what is due to it. */
  async joined(consumer: string, fields: Partial<SyncRequest> = {}): Promise<SyncAnswer> {
    const { seen } = await this.wait(this.sync(consumer, fields));
    return await this.wait(this.sync(consumer, { waitMs: 1_000, ...fields, seen }));
  }
}
