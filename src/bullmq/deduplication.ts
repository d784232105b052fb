/**
 * Deduplication. The cell of a deduplication id has a *claim*: a random job name, and the end of the `ttl`. Every
 * producer that finds no job of that name enqueues its own under it, and the node accepts one. So a crash after the
 * claim suppresses no later job, and no duplicate is reported before the original is stored.
 */
import { randomUUID } from 'node:crypto';
import type { ListedJob } from '../client/index.ts';
import { announceJob } from './adding.ts';
import type { Cell } from './cells.ts';
import { type FoundJob, inspect, isQueued } from './lookup.ts';
import { recordOf, type StoredJob } from './records.ts';
import type { Store } from './store.ts';

interface Claim {
  readonly name: string;
  readonly atMs: number;
  readonly untilMs?: number | undefined;
  /** The job of a claim with a `ttl`, which can outlast both the job and its name. */
  readonly ref?: string;
}

type Holder = Pick<ListedJob, 'job' | 'state'>;

interface Standing {
  readonly cell: Cell<Claim>;
  /** The claim, if it is in force. */
  readonly claim?: Claim;
  readonly holder?: Holder | undefined;
}

export const CLAIMS = 'deduplication/';
/** How long a claim without a `ttl` waits for its job. */
const UNUSED_MS = 60_000;

/** Calls that wait together add at most one job. @returns its id, or that of the one that they duplicate. */
export async function addDeduplicated(store: Store, job: StoredJob): Promise<string> {
  const { id: deduplicationId } = job.opts.deduplication!;
  const kind = JSON.stringify([job.opts.deduplication, debounces(job)]);
  const [jobId, later] = await store.turns.share(CLAIMS + deduplicationId, kind, job, (jobs) =>
    claimAndAdd(store, jobs.at(debounces(job) ? -1 : 0)!),
  );
  if (later > 0) store.events.emit('deduplicated', { jobId, deduplicationId });
  return jobId;
}

function debounces({ opts }: StoredJob): boolean {
  return Boolean(opts.deduplication!.replace) && Number(opts.delay) > 0;
}

async function claimAndAdd(store: Store, job: StoredJob): Promise<string> {
  const { id: deduplicationId, ttl = 0, extend, replace } = job.opts.deduplication!;
  let overtakenBy: string | undefined;
  for (;;) {
    const { cell, claim: old, holder } = await standingOf(store, deduplicationId);
    const replaces = Boolean(replace) && holder?.state === 'postponed';
    const atMs = Date.now();
    // A ttl that equals the delay must end before the job starts, or it would suppress a later update.
    const sinceMs = debounces(job) ? job.timestamp : atMs;
    const untilMs = ttl > 0 ? sinceMs + Math.ceil(ttl) : undefined;
    // BullMQ refuses a jobId with one colon, so no other job has this name.
    let claim = old ?? { name: `:${randomUUID()}`, atMs, untilMs };
    if (holder === undefined && claim.untilMs === undefined && ttl > 0) claim = { ...claim, untilMs };
    if (extend && ttl > 0 && (replaces || !replace)) claim = { ...claim, untilMs };
    // A replacement extends the claim afterwards, so that its failure suppresses no later job.
    if (claim !== old && !replaces && !(await store.cells.swap(cell, claim))) continue;
    const keepNameMs = Math.max(0, (claim.untilMs ?? 0) - atMs);
    const { id: ref, isNew } =
      holder === undefined || replaces
        ? await store.appender.append({ ...recordOf(job), name: claim.name, keepNameMs, replace: replaces })
        : { id: holder.job, isNew: false };
    if (replace && holder === undefined && !isNew && ref !== overtakenBy) {
      // Another process has stored its job first, which the next pass replaces.
      overtakenBy = ref;
      continue;
    }
    if (isNew && keepNameMs > 0) {
      await store.cells.update<Claim>(cell.name, (now) => (now?.name === claim.name ? { ...claim, ref } : now));
    }
    const jobId = store.ids.automaticIdOf(ref);
    const deduplicatedJobId = replaces ? store.ids.automaticIdOf(holder.job) : undefined;
    if (replaces) store.events.emit('removed', { jobId: deduplicatedJobId, prev: 'delayed' });
    if (replaces || !isNew) store.events.emit('deduplicated', { jobId, deduplicationId, deduplicatedJobId });
    if (isNew) announceJob(store, jobId, job);
    return jobId;
  }
}

export async function holderOf(store: Store, id: string): Promise<string | null> {
  const { holder } = await standingOf(store, id);
  return holder === undefined ? null : store.ids.automaticIdOf(holder.job);
}

/** Ends a claim. With `jobId`, only that job's. @returns the number of ended claims. */
export async function release(store: Store, id: string, jobId?: string): Promise<number> {
  for (;;) {
    const { cell, holder } = await standingOf(store, id);
    if (holder === undefined || (jobId !== undefined && store.ids.automaticIdOf(holder.job) !== jobId)) return 0;
    if (await store.cells.swap(cell, undefined)) return 1;
  }
}

/** Ends the claim of a job that the application removes or retries. A `ttl` outlasts a retry. */
export async function endClaim({ cells }: Store, { name, value }: FoundJob, cause: 'removal' | 'retry'): Promise<void> {
  if (!value.opts.deduplication) return;
  await cells.update<Claim>(CLAIMS + value.opts.deduplication.id, (claim) =>
    claim?.name === name && (cause === 'removal' || claim?.untilMs === undefined) ? undefined : claim,
  );
}

/** Deletes a claim that is no longer in force. @returns whether the claim is in force. */
export async function sweepClaim(store: Store, id: string): Promise<boolean> {
  const { cell, claim } = await standingOf(store, id);
  if (claim === undefined && cell.value !== undefined) await store.cells.swap(cell, undefined);
  return claim !== undefined;
}

async function standingOf(store: Store, id: string): Promise<Standing> {
  const cell = await store.cells.read<Claim>(CLAIMS + id);
  const claim = cell.value;
  if (claim === undefined || (claim.untilMs !== undefined && claim.untilMs <= Date.now())) return { cell };
  const gone = claim.ref === undefined ? undefined : ({ job: claim.ref, state: 'finished' } as const);
  const holder = (await inspect(store, { name: claim.name })) ?? gone;
  return isInForce(claim, holder) ? { cell, claim, holder } : { cell };
}

function isInForce({ atMs, untilMs }: Claim, holder: Holder | undefined): boolean {
  if (untilMs !== undefined) return Date.now() < untilMs;
  return holder === undefined ? Date.now() < atMs + UNUSED_MS : isQueued(holder) || holder.state === 'running';
}
