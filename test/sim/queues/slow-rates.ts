/**
 * A queue with a backlog starts less than one job per second, overall or for each key, while its leaders change. The
 * leases of two such jobs are one interval apart, less a second, and the jobs keep starting.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { offsetsOf } from '../../../src/features/queues/machine/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { TOLERATED_DRIFT, TOLERATED_RATIO } from '../faults/process-faults.ts';
import { Members, SESSION_MS, type Work } from '../groups/members.ts';
import { changeOf, firstSteps, tokenOf } from '../invariants/queue-rules.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import type { QueueStep } from '../world/observer.ts';
import { moveLeaders, none, settleDelayed, untilOver } from './settling.ts';

const TOPIC = 'crawls';
const QUEUE = 'crawl';
const KEYS = ['a.example', 'b.example', 'c.example'];
/** More than a key can start in a run. */
const JOBS_PER_KEY = 100;
const SLACK_MS = 1_000;
const CALM_ELECTIONS = 3;

export const SLOW_RATES: Workload = {
  name: 'slow-rates',
  chance: 0.04,
  // Leaders measure the intervals.
  excludes: ['clock-drift'],
  settleMs: 120_000,
  create: (context) => new Crawls(context),
};

class Crawls implements WorkloadRun {
  readonly invariants: readonly Invariant[];
  readonly #context: WorkloadContext;
  readonly #rates: { readonly ratePerSecond?: number; readonly ratePerKey?: number };
  /** The append time of each lease, by group, offset and grant. */
  readonly #leasedMs = new Map<string, number>();
  /** The jobs that have started. A job that its worker returns unstarted gives its slot back. */
  readonly #starts: { readonly key: string | undefined; readonly leasedMs: number }[] = [];
  #groups: readonly number[] = [];

  constructor(context: WorkloadContext) {
    const { random } = context;
    this.#context = context;
    const rate = (): number => 1_000 / (2_000 + random.below(2_000));
    const [overall, perKey] = [{ ratePerSecond: rate() }, { ratePerKey: rate() }];
    this.#rates = random.pick([overall, perKey, { ...overall, ratePerKey: perKey.ratePerKey / KEYS.length }]);
    const isNew = firstSteps();
    this.invariants = [
      { queued: ({ id }, step) => this.#groups.includes(id) && isNew(id, step) && this.#applied(id, step) },
    ];
  }

  readonly prepare = async (it: SimClient): Promise<void> => {
    const { admin } = it.sdk;
    const topic = { name: TOPIC, partitions: it.random.pick([1, 2]) };
    const settings = { holdMs: SESSION_MS, maxDeliveries: 10_000, deadLetters: false, ...this.#rates } as const;
    await retry(it, [], () => admin.ensureTopic(topic));
    await retry(it, [], () => admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...settings }));
    for (const key of KEYS) {
      const pages = Array.from({ length: JOBS_PER_KEY }, () => ({ key, value: '/' }));
      await retry(it, [], () => it.sdk.topic(TOPIC, utf8).appendBatch(pages));
    }
    const { partitions } = this.#context.view().catalog.topic(TOPIC)!;
    this.#groups = partitions.map(({ groupId }) => groupId);
  };

  async run(it: SimClient): Promise<void> {
    const slots = ['crawler1', 'crawler2'];
    const members = new Members({ it, slots, newClient: this.#context.newClient, workOf: (own) => this.#workOf(own) });
    members.startAll();
    await members.disturbUntilHealed();
    await untilOver(it);
    for (let left = CALM_ELECTIONS; left >= 0; left -= 1) {
      const { length } = this.#starts;
      const problem = `no job of ${TOPIC} has started`;
      await settleDelayed(it, () => members.startAll() ?? (this.#starts.length > length ? undefined : problem));
      if (left > 0) await moveLeaders(it, this.#context.view(), TOPIC);
    }
    await members.drain();
  }

  #workOf(own: SimClient): Work {
    const stopping = new AbortController();
    const queue = own.sdk.topic(TOPIC, utf8).queue(QUEUE);
    const run = (): Promise<void> =>
      queue
        .work(
          ({ partition, offset, grant, key }) => {
            this.#started(own, key, this.#leasedMs.get(`${this.#groups[partition]} ${offset} ${grant}`)!);
          },
          { signal: stopping.signal },
        )
        .closed.catch(none);
    return { run, drain: () => stopping.abort() };
  }

  #applied(group: number, step: QueueStep): void {
    const change = changeOf(step);
    for (const offset of change.kind === 'take' ? offsetsOf(change.ranges) : [])
      this.#leasedMs.set(`${group} ${offset} ${tokenOf(step)}`, step.timeMs);
  }

  #started(own: SimClient, key: string | undefined, leasedMs: number): void {
    const { ratePerSecond = Number.POSITIVE_INFINITY, ratePerKey = Number.POSITIVE_INFINITY } = this.#rates;
    const { hasClockJumped, skippedMs } = own.process.scheduler;
    const clockRate = this.#context.kinds.includes(TOLERATED_DRIFT.name) ? TOLERATED_RATIO : 1;
    // A new leader knows the last start only by the wall clock.
    for (const other of hasClockJumped || skippedMs > 0 ? [] : this.#starts) {
      const intervalMs = 1_000 / Math.min(ratePerSecond, other.key === key ? ratePerKey : Number.POSITIVE_INFINITY);
      const apartMs = Math.abs(leasedMs - other.leasedMs);
      if (apartMs * clockRate >= intervalMs - SLACK_MS) continue;
      const what = `jobs of ${other.key} and ${key} are leased ${apartMs} ms apart`;
      this.#context.fail(new Violation(`${what}, although ${TOPIC} has ${JSON.stringify(this.#rates)}`));
    }
    this.#starts.push({ key, leasedMs });
    own.count('job started at a slow rate');
  }
}
