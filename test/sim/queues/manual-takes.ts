/**
 * Workers use leases() on jobs that keep a few names for years, and an operator removes the jobs that they keep.
 *
 * - A take reports the deliveries, failures and crashes that the log has.
 * - A name is free exactly when its job has ended, and the holder of the lease or the operator has freed it.
 * - A discarded job has neither a history nor a dead letter. Any other job has one, until it is removed.
 */
import type { JobLeases, LeasedJob, LeaseSettlement } from '../../../src/client/queue/leases.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { offsetsOf } from '../../../src/features/queues/machine/index.ts';
import { JOB_DELAY_MS_MAX } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members, SESSION_MS, type Work } from '../groups/members.ts';
import { changeOf, firstSteps, tokenOf } from '../invariants/queue-rules.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { repeat } from '../regions/applications/application.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import type { QueueStep } from '../world/observer.ts';
import { listOf, none, settleDelayed, untilOver } from './settling.ts';

const TOPIC = 'transcripts';
const QUEUE = 'transcribe';
const NAMES = ['a', 'b', 'c', 'd', 'e', 'f'];
const LEASE_MS = 300;

type End = Extract<LeaseSettlement, { how: 'ack' | 'reject' }>;

/** What the log says about a job. */
interface Story {
  readonly counts: { postponements: number; failures: number; crashes: number };
  /** The counts at each grant. */
  readonly expected: Map<number, Story['counts']>;
  /** What the worker of each grant has asked for. */
  readonly asked: Map<number, LeaseSettlement>;
  id?: string;
  end?: End;
  /** A removal has `missed` if the job's history may have been evicted first, which leaves the name taken. */
  removal?: 'asked' | 'missed' | 'done';
}

export const MANUAL_TAKES: Workload = {
  name: 'manual-takes',
  chance: 0.04,
  settleMs: 120_000,
  create: (context) => new Transcripts(context),
};

class Transcripts implements WorkloadRun {
  readonly invariants: readonly Invariant[];
  readonly #context: WorkloadContext;
  readonly #stories = new Map<number, Story>();
  /** The latest job that is known to have had each name. */
  readonly #holders = new Map<string, Story>();

  constructor(context: WorkloadContext) {
    this.#context = context;
    const isNew = firstSteps();
    this.invariants = [
      { queued: ({ id }, step) => void (step.before.has(QUEUE) && isNew(id, step) && this.#follow(step)) },
    ];
  }

  readonly prepare = async (it: SimClient): Promise<void> => {
    const settings = { history: true, holdMs: SESSION_MS, maxDeliveries: 10_000, maxCrashes: 10_000 };
    await retry(it, [], async () => {
      await it.sdk.admin.ensureTopic({ name: TOPIC });
      await it.sdk.admin.ensureTopic({ name: `${TOPIC}.dead` });
      await it.sdk.admin.ensureQueue({ topic: TOPIC, name: QUEUE, backoffMs: [10], ...settings });
    });
  };

  async run(it: SimClient): Promise<void> {
    const { newClient } = this.#context;
    const members = new Members({ it, slots: ['typist-1', 'typist-2'], newClient, workOf: (own) => this.#workOf(own) });
    members.startAll();
    await Promise.all([
      ...NAMES.map((name) => repeat(it, 300, () => this.#enqueue(it, name))),
      repeat(it, 700, () => this.#remove(it)),
      members.disturbUntilHealed(),
    ]);
    await untilOver(it);
    for (const name of NAMES) await this.#enqueue(it, name);
    await settleDelayed(it, () => members.startAll() ?? this.#problem(it));
    await members.drain();
  }

  #storyAt(offset: number): Story {
    const counts = { postponements: 0, failures: 0, crashes: 0 };
    if (!this.#stories.has(offset)) this.#stories.set(offset, { counts, expected: new Map(), asked: new Map() });
    return this.#stories.get(offset)!;
  }

  #follow(step: QueueStep): void {
    const change = changeOf(step);
    if (change.kind !== 'take' && change.kind !== 'settle') return;
    for (const offset of offsetsOf(change.ranges)) {
      const [story, before] = [this.#storyAt(offset), step.before.get(QUEUE)!.find(offset)];
      if (change.kind === 'take') story.expected.set(tokenOf(step), { ...story.counts });
      if (change.kind === 'take' || before?.grant !== change.grant || before.reason !== undefined) continue;
      const { kind } = change.settlement;
      if (['ack', 'complete', 'refuse', 'discard'].includes(kind)) story.end = story.asked.get(change.grant) as End;
      if (before.worker === undefined) continue;
      if (kind === 'crash') story.counts.crashes += 1;
      if (kind === 'fail') story.counts.failures += 1;
      if (kind === 'postpone') story.counts.postponements += 1;
    }
  }

  async #enqueue(it: SimClient, name: string): Promise<void> {
    const holder = this.#holders.get(name);
    const wasFree = holder?.end?.freeName === true || holder?.removal === 'done';
    const job = { name, value: name, keepNameMs: JOB_DELAY_MS_MAX, priority: it.random.pick([0, 31]) };
    const id = (await it.sdk.topic(TOPIC, utf8).queue(QUEUE).enqueue(job).catch(none))?.id;
    if (id === undefined) return;
    if (id === holder?.id && wasFree) throw new Violation(`job ${id} of ${TOPIC} keeps a name that was freed`);
    if (holder !== undefined && id !== holder.id) {
      if (holder.end?.freeName !== true && holder.removal === undefined)
        throw new Violation(`job ${holder.id} of ${TOPIC} has lost its name to ${id}`);
      it.count('freed name reused');
    }
    this.#holders.set(name, Object.assign(this.#storyAt(Number(id.split('-')[2])), { id }));
  }

  async #remove({ sdk: { admin }, random }: SimClient): Promise<void> {
    const story = this.#holders.get(random.pick(NAMES));
    if (story?.end === undefined || story.end.freeName === true) return;
    if (story.removal === 'done' || story.removal === 'missed') return;
    story.removal = 'asked';
    const call = story.end.how === 'ack' && story.end.discard !== true ? 'removeCompletedJobs' : 'dropJobs';
    const count = await admin[call](TOPIC, QUEUE, { job: story.id!, freeName: true }).catch(none);
    const isEvictable = call === 'removeCompletedJobs' && this.#context.options.historyStreamsMax !== undefined;
    if (count !== undefined) story.removal = count === 0 && isEvictable ? 'missed' : 'done';
  }

  #workOf(own: SimClient): Work {
    const stopping = new AbortController();
    const { signal } = stopping;
    const loop = async (leases: JobLeases<string, string>): Promise<void> => {
      while (!signal.aborted && own.sdk.state !== 'closed') {
        const waitMs = own.random.pick([0, 100, 2_000]);
        const jobs = await leases.take({ max: 2, waitMs, leaseMs: LEASE_MS, signal }).catch(none);
        if (jobs === undefined) await own.sleep(200);
        await Promise.all(jobs?.map((job) => this.#handle(own, leases, job)) ?? []);
      }
    };
    const run = async (): Promise<void> => {
      const leases = own.sdk.topic(TOPIC, utf8).queue(QUEUE).leases();
      await Promise.all([loop(leases), loop(leases)]);
      await leases.close().catch(none);
    };
    return { run, drain: () => stopping.abort() };
  }

  async #handle(own: SimClient, leases: JobLeases<string, string>, job: LeasedJob<string, string>): Promise<void> {
    const { random } = own;
    const story = this.#storyAt(job.offset);
    const { postponements, failures, crashes } = story.expected.get(job.grant)!;
    const expected = [1 + postponements + failures + crashes, failures, crashes].join();
    const reported = [job.deliveries, job.failures, job.crashes].join();
    if (reported !== expected)
      this.#context.fail(new Violation(`job ${job.id} of ${TOPIC} has the counts ${reported}, not ${expected}`));
    const outdated = [...story.asked.keys()].find((grant) => grant < job.grant);
    if (outdated !== undefined && random.chance(0.5))
      await leases.settle({ id: job.id, grant: outdated }, { how: 'ack', discard: true, freeName: true }).catch(none);
    // A late settlement races with the next delivery.
    await own.sleep(random.pick([0, 0, 0, 20, LEASE_MS + 80, 2 * LEASE_MS]));
    const end = { discard: random.chance(0.5), freeName: random.chance(0.6) };
    const settlement = random.pick<LeaseSettlement>([
      { how: 'ack', result: 'text', ...end },
      { how: 'ack', ...end },
      { how: 'reject', reason: 'inaudible', ...end },
      { how: 'retry' },
      { how: 'postpone', afterMs: 20 },
      { how: 'return' },
    ]);
    story.asked.set(job.grant, settlement);
    await leases.settle(job, settlement).catch(none);
  }

  async #problem({ sdk: { admin } }: SimClient): Promise<string | undefined> {
    const finished = await listOf(admin.listJobs(TOPIC, QUEUE, { state: 'finished' })).catch(none);
    const dead = await listOf(admin.listJobs(TOPIC, QUEUE, { state: 'dead' })).catch(none);
    if (finished === undefined || dead === undefined) return `the jobs of ${TOPIC} cannot be listed`;
    const listed = new Set([...finished, ...dead].map(({ offset }) => offset));
    for (const [offset, { end, removal }] of this.#stories) {
      const job = `the job at offset ${offset} of ${TOPIC}`;
      if (end === undefined) return `${job} has not ended`;
      if (end.discard === true && listed.has(offset)) throw new Violation(`${job} was discarded, and is listed`);
      // Another workload may have given each history a tiny share.
      if (end.how === 'ack' && this.#context.options.historyStreamsMax !== undefined) continue;
      if (end.discard !== true && removal === undefined && !listed.has(offset)) return `${job} is lost`;
    }
    return undefined;
  }
}
