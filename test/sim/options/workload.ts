/**
 * Jobs with every combination of options, while workers die and stall and retention carries the jobs that wait. After
 * the faults, all due jobs must end and the log must shrink. Then an operator starts the others early.
 */
import { jobIdOf, OPTIONS_LEVEL } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { LeaderTime } from '../delayed/leader-time.ts';
import { Members, SESSION_MS } from '../groups/members.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { PlainWorker } from '../queues/plain-worker.ts';
import { none, settleDelayed, untilOver } from '../queues/settling.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import type { Scheduler } from '../world/scheduler.ts';
import { watchDispatches } from './dispatches.ts';
import { CARRY_SOON, drawQueue } from './draws.ts';
import { LogFollower } from './log-follower.ts';
import { OptionsOracle } from './oracle.ts';
import { Producer } from './producer.ts';
import { surplusOf } from './stored-bytes.ts';
import { isUnfinished, type QueueRules, type Run, shown } from './story.ts';
import { workOf } from './worker.ts';

const NAME = 'job-options';
const TOPIC = 'errands';
/** Few calls succeed during the faults, so the clients go on after the others have stopped, which costs little. */
const CALM_MS = 2_000;
const BATCH_BYTES_MAX = 16 * 1024;
const SETTLE_MS = 30_000;

export const JOB_OPTIONS: Workload = {
  name: NAME,
  chance: 0.08,
  // Workers measure their leases.
  excludes: ['clock-drift'],
  levelMin: OPTIONS_LEVEL,
  settleMs: 4 * SETTLE_MS,
  shape: () => ({ chaosMsMin: 6_000 }),
  options: () => ({ segmentBytes: 8 * 1024, queueLimits: new Map([[TOPIC, CARRY_SOON]]) }),
  create: (context) => new Errands(context),
};

class Errands implements WorkloadRun {
  readonly invariants: readonly Invariant[];
  readonly #context: WorkloadContext;
  readonly #topic: { readonly name: string; readonly streams: boolean; readonly partitions: number };
  readonly #queues: readonly QueueRules[];
  readonly #hasSteps: boolean;
  readonly #hasRetention: boolean;
  readonly #oracle: OptionsOracle;
  readonly #follower: LogFollower;
  #scheduler: Scheduler | undefined;
  #topicId = 0;

  constructor(context: WorkloadContext) {
    const { random, view, logged, fail } = context;
    this.#context = context;
    this.#topic = { name: TOPIC, streams: random.chance(0.4), partitions: random.pick([1, 1, 2]) };
    this.#queues = ['deliver', 'audit'].slice(0, random.pick([1, 2])).map((name) => drawQueue(random, name));
    this.#hasSteps = random.chance(0.4) || this.#queues.some(({ retries }) => retries === 'step');
    this.#hasRetention = random.chance(0.75);
    const leaderTime = new LeaderTime(view, TOPIC);
    const nowMs = (): number => trueTimeMs(this.#scheduler!);
    const areClocksTrue = (): boolean => !this.#scheduler!.hasClockJumped && this.#scheduler!.skippedMs === 0;
    const report = (kind: string, text: string): void => fail(new Violation(`${kind} in ${NAME}: ${text}`));
    this.#oracle = new OptionsOracle(
      { nowMs, areClocksTrue, leaderMs: () => leaderTime.latestMs, report },
      this.#queues,
    );
    this.#follower = new LogFollower(this.#oracle, logged, TOPIC);
    this.invariants = [leaderTime.invariant, this.#follower.invariant, watchDispatches(this.#oracle.priorities, nowMs)];
  }

  readonly prepare = async (it: SimClient): Promise<void> => {
    const { random, sdk } = it;
    const follower = this.#follower;
    this.#scheduler = it.process.scheduler;
    const retention = this.#hasRetention && { retention: { maxAgeMs: 1_000 } };
    await retry(it, [], () => sdk.admin.ensureTopic({ ...this.#topic, ...retention }));
    for (const rules of this.#queues) {
      const settings = {
        ...rules,
        holdMs: SESSION_MS,
        ...(this.#hasSteps && { steps: true }),
        ...(random.chance(0.3) && { history: true }),
        ...(random.chance(0.5) && { deadLetters: false as const }),
        ...(random.chance(0.2) && { share: 'key' as const }),
      };
      await retry(it, [], () => sdk.admin.ensureQueue({ topic: TOPIC, ...settings }));
    }
    const { id, partitions } = this.#context.view().catalog.topic(TOPIC)!;
    const groups = partitions.map(({ groupId }) => groupId);
    for (const { name } of this.#queues) {
      while (groups.some((group) => !follower.opened.has(`${group}/${name}`))) {
        await sdk.admin.describeQueue(TOPIC, name).catch(none);
        await it.sleep(20);
      }
    }
    [this.#topicId, follower.groups] = [id, groups];
  };

  async run(it: SimClient): Promise<void> {
    const [oracle, follower] = [this.#oracle, this.#follower];
    const { newClient, fail } = this.#context;
    const queues = this.#queues.map(({ name }) => name);
    const end = new AbortController();
    const shared = { oracle, isEnding: () => end.signal.aborted };
    const members = new Members({
      it,
      slots: [...queues.map((queue) => `${queue}1`), 'deliver2'],
      newClient,
      workOf: (own, slot) =>
        workOf({ own, topic: TOPIC, queue: slot.slice(0, -1), hasSteps: this.#hasSteps, ...shared }),
    });
    members.startAll();
    if (it.random.chance(0.4)) this.#oldWorker(it).run(end.signal).catch(fail);
    const producer = new Producer({
      it,
      topic: this.#topic,
      queues,
      ...shared,
      isAdmitting: () => follower.admitting.size === this.#topic.partitions,
      someHeaders: () => follower.latestHeaders,
    });
    const disturb = async (): Promise<void> => {
      await members.disturbUntilHealed();
      members.startAll();
      await untilOver(it);
      await it.sleep(CALM_MS);
      end.abort();
    };
    await Promise.all([producer.run(), disturb()]);
    const settle = (problemOf: () => string | undefined | Promise<string | undefined>): Promise<void> =>
      settleDelayed(it, () => members.startAll() ?? problemOf(), SETTLE_MS);
    await settle(() => oracle.overdue());
    // Retention carries postponed jobs only, and not those that wait for them.
    await settle(async () => (await this.#wake(it, oracle.dueOrBlocking())) ?? this.#surplus());
    await settle(async () => (await this.#wake(it, oracle.unfinished)) ?? this.#surplus());
    await members.drain();
  }

  /** It knows only the calls of version 0.5.0. */
  #oldWorker(it: SimClient): PlainWorker {
    const oracle = this.#oracle;
    const started: ConstructorParameters<typeof PlainWorker>[1]['started'] = ({ partition, offset, ...start }) =>
      oracle.started({ ...start, run: oracle.runAt('deliver', partition, offset) });
    return new PlainWorker(it, { started }, TOPIC, 'deliver');
  }

  /** Ends the delays of these jobs. @returns a description of the first one. */
  async #wake({ sdk }: SimClient, runs: readonly Run[]): Promise<string | undefined> {
    const wake = ({ job: { partition, offset }, queue }: Run): Promise<unknown> =>
      sdk.admin.runJob(TOPIC, queue.name, jobIdOf({ offset, headers: [] }, { topicId: this.#topicId, partition }));
    const delayed = runs.filter(({ state, dueMs }) => state === 'waiting' && dueMs > 0);
    await Promise.all(delayed.map((run) => wake(run).catch(none)));
    return runs[0] && `${shown(runs[0])} has not ended`;
  }

  #surplus(): string | undefined {
    const { view, options, isIntact } = this.#context;
    if (!this.#hasRetention) return undefined;
    for (const [partition, group] of this.#follower.groups.entries()) {
      const unfinished = this.#oracle.jobs.filter((job) => job.partition === partition && job.runs.some(isUnfinished));
      const replicas = [...view().groups.get(group)!.replicas.values()];
      // A replica that was restored from a snapshot may have applied no entry.
      const logStart = Math.max(...replicas.map(({ appliedLogStart }) => appliedLogStart));
      const leader = replicas.find(({ core }) => core?.role === 'leader');
      for (const { node, observed } of replicas) {
        if (!isIntact(group) || leader?.membership?.voters.includes(node) === false) continue;
        const log = { node, logStart, bytes: observed.log.bytes, tail: observed.log.nextOffset };
        const surplus = surplusOf(log, unfinished, options.segmentBytes! + BATCH_BYTES_MAX);
        if (surplus !== undefined) return `in partition ${partition} of ${TOPIC}, ${surplus}`;
      }
    }
    return undefined;
  }
}
