/**
 * A job gets the deliveries and the backoff of its own options, or else of its queue: no more, and no fewer. Where the
 * oracle cannot know whether the leader has learned of a new step, it counts both ways.
 */
import { type MoveKind, type Oracle, type Run, type Start, type StoryWorld, shown } from './story.ts';

/** A delivery that has ended without success. */
interface Spent {
  readonly grant: number;
  /** Whether it counts toward `maxCrashes` instead of `maxDeliveries`. */
  readonly isCrash: boolean;
}

interface Account {
  readonly spent: Spent[];
  /** The grant from which the budget certainly counts. */
  renewedAt: number;
  /** The grants under which a worker has started the job. */
  readonly starts: number[];
}

interface Totals {
  readonly deliveries: number;
  readonly crashes: number;
}

export class Budgets implements Oracle {
  readonly #world: StoryWorld;
  readonly #accounts = new Map<Run, Account>();

  constructor(world: StoryWorld) {
    this.#world = world;
  }

  moved(run: Run, kind: MoveKind): void {
    const { grant, queue, previous } = run;
    if (kind === 'redriven') this.#accounts.delete(run);
    const account = this.#accountOf(run);
    const { newStep, end } = run.attempts.get(grant) ?? {};
    const hasCrashBudget = maxCrashesOf(run) !== undefined;
    // A failure counts even if it is reported after its lease has expired.
    const isLateFailure = end?.how === 'retry' && account.spent.at(-1)?.isCrash === true;
    const isLast = kind === 'rejected' && (previous === 'leased' || isLateFailure);
    if (kind === 'lost' || kind === 'failed' || isLast)
      account.spent.push({ grant, isCrash: hasCrashBudget && kind === 'lost' });
    const isReported = (kind === 'failed' || isLast) && end?.how === 'retry';
    if (queue.retries === 'step' && newStep === 'stored' && isReported) account.renewedAt = grant;
    const renewals = queue.retries === 'step' ? [...run.attempts].filter(([, it]) => it.newStep !== undefined) : [];
    const least = totalsOf(account, Math.max(0, ...renewals.map(([at]) => at)));
    const most = totalsOf(account, account.renewedAt);
    if (kind === 'leased' && isExhausted(run, least))
      this.#world.report('over-budget', `${shown(run)} starts after ${JSON.stringify(least)}`);
    if (kind === 'rejected' && end?.how !== 'reject' && !isExhausted(run, most))
      this.#world.report('given-up-early', `${shown(run)} is dead after ${JSON.stringify(most)}`);
    if (kind === 'failed' && end?.how === 'retry') this.#checkBackoff(run, end.atMs, least, most);
  }

  /** A job with one delivery starts once, even if its worker shuts down. */
  started({ run, grant }: Start): void {
    const { starts } = this.#accountOf(run);
    const isAtMostOnce = maxDeliveriesOf(run) === 1 && maxCrashesOf(run) === undefined && run.queue.retries !== 'step';
    const counts = (earlier: number): boolean => {
      const { end, mayBePostponed } = run.attempts.get(earlier) ?? {};
      return end?.how !== 'postpone' && mayBePostponed !== true;
    };
    if (isAtMostOnce && starts.some(counts)) this.#world.report('over-budget', `${shown(run)} starts twice`);
    starts.push(grant);
  }

  #checkBackoff(run: Run, failedMs: number, least: Totals, most: Totals): void {
    const { areClocksTrue, nowMs, report } = this.#world;
    const backoffMs = run.job.request.backoffMs ?? run.queue.backoffMs;
    const allowed = backoffMs.slice(Math.min(least.deliveries, backoffMs.length) - 1, most.deliveries);
    if (areClocksTrue() && !allowed.some((ms) => failedMs + ms <= run.dueMs && run.dueMs <= nowMs() + ms + 1))
      report('wrong-backoff', `${shown(run)} waits ${run.dueMs - nowMs()} ms after failure ${most.deliveries}`);
  }

  #accountOf(run: Run): Account {
    const account = this.#accounts.get(run) ?? { spent: [], renewedAt: 0, starts: [] };
    this.#accounts.set(run, account);
    return account;
  }
}

function totalsOf({ spent }: Account, fromGrant: number): Totals {
  const counted = spent.filter(({ grant }) => grant >= fromGrant);
  const crashes = counted.filter(({ isCrash }) => isCrash).length;
  return { deliveries: counted.length - crashes, crashes };
}

function isExhausted(run: Run, { deliveries, crashes }: Totals): boolean {
  return deliveries >= maxDeliveriesOf(run) || crashes > (maxCrashesOf(run) ?? 0);
}

function maxCrashesOf({ job, queue }: Run): number | undefined {
  return job.request.maxDeliveries === 1 ? undefined : queue.maxCrashes;
}

function maxDeliveriesOf({ job, queue }: Run): number {
  return job.request.maxDeliveries ?? queue.maxDeliveries;
}
