/**
 * Jobs with every combination of options, while workers die and stall, an operator changes the topic, and retention
 * carries the jobs that wait. After the faults, all due jobs must end and the log must shrink, also after further jobs.
 * Then an operator starts the others early.
 */

import { JOB_DELAY_MS_MAX, jobIdOf } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { LeaderTime } from '../delayed/leader-time.ts';
import { Members } from '../groups/members.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { PlainWorker } from '../queues/plain-worker.ts';
import { moveLeaders, none, settleDelayed, untilOver } from '../queues/settling.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import type { Scheduler } from '../world/scheduler.ts';
import { watchDispatches } from './dispatches.ts';
import { CARRY_SOON, VALUE_BYTES_MAX } from './draws.ts';
import { LogFollower } from './log-follower.ts';
import { createQueue, Operator } from './operator.ts';
import { OptionsOracle } from './oracle.ts';
import { Producer } from './producer.ts';
import { drawScenario, type Scenario, TOPIC } from './scenario.ts';
import { excessOf, surplusOf } from './stored-bytes.ts';
import { isUnfinished, type QueueRules, type Run, shown } from './story.ts';
import { DOOMED, DOOMED_SLEEPER, POISON, SLEEPER, workOf } from './worker.ts';

const NAME = 'job-options';
/** Few calls succeed during the faults, so the clients go on after the others have stopped, which costs little. */
const CALM_MS = 2_000;
const BATCH_BYTES_MAX = 16 * 1024;
const SETTLE_MS = 30_000;
const FEW_NAMES = 8;
/** A key that no drawn job has, so that only its reminder could block it. */
const QUIET_KEY = 'zoe';
const REMINDER = { value: 'reminder', key: QUIET_KEY, afterMs: JOB_DELAY_MS_MAX };
const SLEEPING_KEY = 'yan';
/** How long an urgent job has to start, although it must not. */
const URGENT_MS = 300;
/** Enough time for an attempt and its dead letter in a calm cluster. */
const ATTEMPT_MS = 700;
const FILLERS_PER_LIST = 4;

export const JOB_OPTIONS: Workload = {
  name: NAME,
  chance: 0.08,
  // Workers measure their leases.
  excludes: ['clock-drift'],
  settleMs: 6 * SETTLE_MS,
  shape: () => ({ chaosMsMin: 6_000 }),
  options: (random) => ({
    segmentBytes: 8 * 1024,
    // Retention ignores a forward jump of the clocks for this long, which must end before the log has to shrink.
    clockHoldMs: 5_000,
    queueLimits: new Map([[TOPIC, { ...CARRY_SOON, ...(random.chance(0.25) && { names: FEW_NAMES }) }]]),
  }),
  create: (context) => new Errands(context),
};

class Errands implements WorkloadRun {
  readonly invariants: readonly Invariant[];
  readonly #context: WorkloadContext;
  readonly #scenario: Scenario;
  /** With the one that is created later. */
  readonly #queues: readonly QueueRules[];
  readonly #oracle: OptionsOracle;
  readonly #follower: LogFollower;
  #scheduler: Scheduler | undefined;
  #topicId = 0;

  constructor(context: WorkloadContext) {
    const { random, view, logged, options, fail } = context;
    this.#context = context;
    this.#scenario = drawScenario(random);
    this.#queues = this.#scenario.queues.concat(this.#scenario.laterQueue ?? []);
    const leaderTime = new LeaderTime(view, TOPIC);
    const nowMs = (): number => trueTimeMs(this.#scheduler!);
    const areClocksTrue = (): boolean => !this.#scheduler!.hasClockJumped && this.#scheduler!.skippedMs === 0;
    const report = (kind: string, text: string): void => fail(new Violation(`${kind} in ${NAME}: ${text}`));
    this.#oracle = new OptionsOracle(
      { nowMs, areClocksTrue, leaderMs: () => leaderTime.latestMs, report },
      { names: options.queueLimits?.get(TOPIC)?.names, maxBytes: this.#scenario.retention?.maxBytes },
    );
    this.#follower = new LogFollower({ oracle: this.#oracle, logged, topic: TOPIC, queues: this.#queues, view });
    this.invariants = [leaderTime.invariant, this.#follower.invariant, watchDispatches(this.#oracle.priorities, nowMs)];
  }

  readonly prepare = async (it: SimClient): Promise<void> => {
    const { admin } = it.sdk;
    const { topic, retention, queues } = this.#scenario;
    this.#scheduler = it.process.scheduler;
    await retry(it, [], () => admin.ensureTopic({ ...topic, ...(retention && { retention }) }));
    for (const rules of queues) await createQueue(it, this.#scenario, rules);
    while (this.#follower.opened.size < topic.partitions * queues.length) {
      for (const { name } of queues) await admin.describeQueue(TOPIC, name).catch(none);
      await it.sleep(20);
    }
    this.#topicId = this.#context.view().catalog.topic(TOPIC)!.id;
  };

  async run(it: SimClient): Promise<void> {
    const [scenario, oracle] = [this.#scenario, this.#oracle];
    const { topic, hasSteps, markedJobs } = scenario;
    const { newClient, fail } = this.#context;
    const queues = this.#queues.map(({ name }) => name);
    const end = new AbortController();
    const shared = { it, oracle, isEnding: () => end.signal.aborted };
    const members = new Members({
      it,
      slots: [...queues.map((queue) => `${queue}1`), 'deliver2'],
      newClient,
      workOf: (own, slot) => workOf({ own, topic: TOPIC, queue: slot.slice(0, -1), hasSteps, ...shared }),
    });
    members.startAll();
    if (it.random.chance(0.4)) this.#plainWorker(it).run(end.signal).catch(fail);
    const operator = new Operator({ scenario, ...shared });
    const producer = new Producer({
      topic,
      queues,
      markedJobs,
      ...shared,
      isGrowing: () => operator.isGrowing,
      someHeaders: () => this.#follower.latestHeaders,
    });
    const disturb = async (): Promise<void> => {
      await members.disturbUntilHealed();
      members.startAll();
      await untilOver(it);
      await it.sleep(CALM_MS);
      end.abort();
    };
    await Promise.all([producer.run(), operator.run(), disturb()]);
    // A running worker takes up to a minute to notice a new partition.
    if (scenario.addsPartition) await members.drain();
    await this.#finish(it, producer, members);
    await this.#followRedriven(it, producer);
    await this.#overfillNames(producer);
    await members.drain();
  }

  /** Provokes in the calm cluster what the faults bring about too rarely, and lets all jobs end. */
  async #finish(it: SimClient, producer: Producer, members: Members): Promise<void> {
    const oracle = this.#oracle;
    const settle = (problemOf: () => string | undefined | Promise<string | undefined>): Promise<void> =>
      settleDelayed(it, () => members.startAll() ?? problemOf(), SETTLE_MS);
    const shrink = (): Promise<void> =>
      settle(async () => (await this.#wake(it, oracle.runnable())) ?? this.#surplus());
    const nightly = { value: 'nightly', name: 'nightly', keepNameMs: 0 };
    const isOrdered = this.#queues.some(({ order }) => order !== undefined);
    members.startAll();
    await producer.send([REMINDER]);
    if (isOrdered) await producer.send([SLEEPER, 'errand'].map((value) => ({ value, key: SLEEPING_KEY })));
    if (isOrdered) await moveLeaders(it, this.#context.view(), TOPIC);
    await producer.send([{ value: 'errand', key: QUIET_KEY }]);
    const { hasRedrives } = this.#scenario;
    await producer.send([hasRedrives ? { ...nightly, value: DOOMED } : nightly]);
    if (this.#queues.some(({ maxCrashes }) => maxCrashes !== undefined)) await producer.send([{ value: POISON }]);
    await settle(() => oracle.overdue());
    await shrink();
    if (isOrdered) await moveLeaders(it, this.#context.view(), TOPIC);
    // The parcels now precede new records, so they must be packed again.
    await producer.send([nightly]);
    await this.#fill(producer);
    await shrink();
    if (isOrdered) {
      await producer.send([{ value: 'urgent', key: SLEEPING_KEY, priority: 1 }]);
      await it.sleep(URGENT_MS);
    }
    // The first nightly job has lost its name to the second one, which has ended.
    if (hasRedrives) await it.sdk.admin.redriveQueue(TOPIC, this.#queues[0]!.name).catch(none);
    await settle(async () => (await this.#wake(it, oracle.unfinished)) ?? this.#surplus());
    if (this.#scenario.retention?.maxBytes === undefined) return;
    // Now the copy of a reminder certainly fits.
    await producer.send([REMINDER]);
    await this.#fill(producer);
    await shrink();
  }

  /** Sends a job that must wait, because a redriven job of its key sleeps. */
  async #followRedriven(it: SimClient, producer: Producer): Promise<void> {
    const queue = this.#queues.find(({ order }) => order !== undefined);
    if (queue === undefined || !this.#scenario.hasRedrives) return;
    await producer.send([{ value: DOOMED_SLEEPER, key: SLEEPING_KEY }]);
    await it.sleep(ATTEMPT_MS);
    await it.sdk.admin.redriveQueue(TOPIC, queue.name).catch(none);
    await it.sleep(ATTEMPT_MS);
    await producer.send([{ value: 'errand', key: SLEEPING_KEY }]);
    await it.sleep(URGENT_MS);
  }

  /** Fills a small table of names with reminders, and asks for one more name. */
  async #overfillNames(producer: Producer): Promise<void> {
    if (this.#context.options.queueLimits?.get(TOPIC)?.names === undefined) return;
    const reminders = Array.from({ length: FEW_NAMES + 1 }, (_, at) => ({ ...REMINDER, name: `reminder-${at}` }));
    await producer.send(reminders.slice(0, FEW_NAMES));
    await producer.send(reminders.slice(FEW_NAMES));
  }

  /** Sends ordinary jobs to the partition of the reminder: enough to exceed a size limit, or else one list. */
  async #fill(producer: Producer): Promise<void> {
    const filler = { value: 'filler'.padEnd(VALUE_BYTES_MAX, '.'), key: QUIET_KEY };
    let left = this.#scenario.retention?.maxBytes ?? 0;
    for (; left >= 0; left -= FILLERS_PER_LIST * VALUE_BYTES_MAX)
      await producer.send(Array.from({ length: FILLERS_PER_LIST }, () => filler));
  }

  #plainWorker(it: SimClient): PlainWorker {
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
    const { retention } = this.#scenario;
    if (retention === undefined) return undefined;
    const segmentBytes = options.segmentBytes! + BATCH_BYTES_MAX;
    const { queues = [] } = view().catalog.topic(TOPIC)!;
    // A queue with history also keeps the records of its dead jobs, unless a size limit applies.
    const isDead = ({ state, previous, queue }: Run): boolean =>
      state === 'settled' &&
      previous === 'rejected' &&
      queues.some(({ name, history, deadLetters }) => name === queue.name && history && deadLetters !== false);
    const isKept = (run: Run): boolean => isUnfinished(run) || (retention.maxBytes === undefined && isDead(run));
    for (const [partition, group] of this.#follower.groups) {
      const unfinished = this.#oracle.jobs.filter((job) => job.partition === partition && job.runs.some(isKept));
      const replicas = [...view().groups.get(group)!.replicas.values()];
      // A replica that was restored from a snapshot may have applied no entry.
      const logStart = Math.max(...replicas.map(({ appliedLogStart }) => appliedLogStart));
      const leader = replicas.find(({ core }) => core?.role === 'leader');
      for (const { node, observed } of replicas) {
        if (!isIntact(group) || leader?.membership?.voters.includes(node) === false) continue;
        const log = { node, logStart, bytes: observed.log.bytes, tail: observed.log.nextOffset };
        const surplus =
          retention.maxAgeMs === undefined
            ? excessOf(log, retention.maxBytes!, segmentBytes)
            : surplusOf(log, unfinished, segmentBytes);
        if (surplus !== undefined) return `in partition ${partition} of ${TOPIC}, ${surplus}`;
      }
    }
    return undefined;
  }
}
