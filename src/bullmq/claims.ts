/**
 * The cell of a deduplication id has a *claim*: the name of its job, and the end of the `ttl`. No duplicate is reported
 * before that job is stored, so a crash after the claim suppresses nothing in favor of a job that never runs.
 *
 * - An *open* claim has a random name. Every producer that finds no job of that name enqueues its own under it, and
 *   the node accepts one.
 * - An *assigned* claim is for one job, which stays in the cell as pending until it is enqueued. Readers wait for that,
 *   and do it themselves once the writer's request must have ended.
 *
 * | State       | Cell and job                             | Next state                                             |
 * | ----------- | ---------------------------------------- | ------------------------------------------------------ |
 * | free        | no claim                                 | open or pending, by add()                              |
 * | open        | a random name that no job has yet        | held once a job is stored; else stale after its `ttl`  |
 * |             |                                          | or UNUSED_MS, or pending after PATIENCE_MS             |
 * | pending     | `pending` has the job                    | held by conclude(), which drops a replaced job unless  |
 * |             |                                          | that has started; the earlier state after a refusal    |
 * | held        | the job is stored, and the `ttl` lasts;  | held or pending by a replacement; followed by add();   |
 * |             | without a `ttl`, the job has not ended   | free by handOver(), release() or endClaim(); or stale  |
 * | followed    | held, and `next` has a further job       | pending by passOn(); free by endClaim()                |
 * | stale       | a claim that is no longer in force       | open or pending by add(); sweepClaim() calls passOn()  |
 *
 * Each write of the cell is conditional on the value that was read. The job can change its state at any time.
 */

import { randomUUID } from 'node:crypto';
import { sleep } from '../base/sleep.ts';
import type { ListedJob } from '../client/index.ts';
import { enqueue, type OnStored } from './adding.ts';
import type { Cell } from './cells.ts';
import { hasCode, unless } from './errors.ts';
import { checkReplaced, dropQueued, type FoundJob, inspect, isQueued, statusOf } from './lookup.ts';
import { recordOf, type StoredJob } from './records.ts';
import type { Store } from './store.ts';
import { timers } from './timing.ts';
import { skipWarning } from './warnings.ts';

export interface Claim {
  readonly name: string;
  readonly atMs: number;
  readonly untilMs?: number | undefined;
  /** The job, which a `ttl` can outlast together with its name. */
  readonly ref?: string;
  /** The id of the job, unless that follows from its ref. */
  readonly jobId?: string | undefined;
  readonly pending?: Pending | undefined;
  /** Whether the job has `keepLastIfActive`, so that its worker calls handOver(). */
  readonly keepsLast?: boolean | undefined;
  /** The last job that was added while this one was active. */
  readonly next?: StoredJob;
}

interface Pending {
  readonly job: StoredJob;
  /** The ref of a removed or expired job that the name finds until this one is stored. */
  readonly namesake?: string | undefined;
  /** The ref of a delayed job that is dropped once this one is stored. */
  readonly replaces?: string | undefined;
  /** The claim in force before this one. It returns if the job is refused. */
  readonly earlier?: Claim | undefined;
}

interface Holder extends Pick<ListedJob, 'job' | 'state'> {
  readonly id: string;
}

export interface Standing {
  readonly cell: Cell<Claim>;
  /** The claim, if it is in force. */
  readonly claim?: Claim;
  readonly holder?: Holder;
}

export const CLAIMS = 'deduplication/';
/** How long an open claim without a `ttl` waits for its job. */
const UNUSED_MS = 60_000;
/** How long the writer of a claim has to store its job before others act. It exceeds the default request timeout. */
const PATIENCE_MS = 15_000;
const POLL_MS = 10;
const REFUSALS = ['INVALID', 'TOO_LARGE'] as const;

/** BullMQ refuses a jobId with one colon, so no other job has this name. */
export function randomName(): string {
  return `:${randomUUID()}`;
}

export async function standingOf(store: Store, id: string): Promise<Standing> {
  const cell = await readClaim(store, id);
  const claim = cell.value;
  const hasExpired = (): boolean => claim?.untilMs !== undefined && claim.untilMs <= Date.now();
  if (claim === undefined || hasExpired()) return { cell };
  const holder = await findHolder(store, id, claim);
  if (hasExpired()) return { cell };
  const isInUse = holder ? isQueued(holder) || holder.state === 'running' : Date.now() < claim.atMs + UNUSED_MS;
  return claim.untilMs !== undefined || isInUse ? { cell, claim, ...(holder && { holder }) } : { cell };
}

/** Warns if the job of an open claim was stored so late that another call has given the claim to its own job. */
export async function checkLateJob(store: Store, id: string, { name, atMs }: Claim): Promise<void> {
  if (Date.now() - atMs < PATIENCE_MS) return;
  const present = await store.cells.get<Claim>(CLAIMS + id).catch(skipWarning);
  if (present !== undefined && present.name !== name) store.warnings.onStalledAdd();
}

/** Waits briefly for the writer of a claim to store its job. @returns false if that writer seems dead. */
export async function yieldTo({ atMs }: Claim): Promise<boolean> {
  const ageMs = Math.abs(Date.now() - atMs);
  if (ageMs < PATIENCE_MS) await sleep(timers, POLL_MS + ageMs / 10);
  return ageMs < PATIENCE_MS;
}

/** Assigns the claim to a job, and adds that. @returns its id, or undefined if the cell has changed. */
export async function assign(
  store: Store,
  cell: Cell<Claim>,
  pending: Pending,
  untilMs?: number,
  onStored?: OnStored,
): Promise<string | undefined> {
  const { job } = pending;
  const jobId = job.opts.jobId || undefined;
  const namesake = jobId && (await statusOf(store, { name: jobId }))?.job;
  const claim: Claim = {
    name: jobId ?? randomName(),
    atMs: Date.now(),
    untilMs,
    jobId,
    keepsLast: job.opts.deduplication!.keepLastIfActive,
    pending: { ...pending, namesake },
  };
  if (!(await store.cells.swap(cell, claim))) return undefined;
  return store.ids.idOf(await fulfill(store, cell.name, claim, onStored), job);
}

/**
 * Ends the claim of a job with `keepLastIfActive`, or passes it to the next job. This precedes the job's settlement, so
 * its next worker repeats it after a crash. A producer that still saw the job active finds the cell changed.
 */
export async function handOver(store: Store, id: string, name: string | undefined): Promise<void> {
  for (;;) {
    const cell = await readClaim(store, id);
    if (cell.value === undefined || cell.value.name !== name || (await passOn(store, cell))) return;
  }
}

/** Ends a claim. With `jobId`, only that job's. @returns the number of ended claims. */
export async function release(store: Store, id: string, jobId?: string): Promise<number> {
  for (;;) {
    const { cell, holder } = await standingOf(store, id);
    if (holder === undefined || (jobId !== undefined && holder.id !== jobId)) return 0;
    if (await passOn(store, cell)) return 1;
  }
}

/** Ends the claim of a job that the application removes or retries. A `ttl` outlasts a retry. */
export async function endClaim(store: Store, { name, value }: FoundJob, cause: 'removal' | 'retry'): Promise<void> {
  if (!value.opts.deduplication) return;
  for (;;) {
    // A pending replacement may be refused, which would restore this job's claim.
    const cell = await readClaim(store, value.opts.deduplication.id);
    const ends =
      cell.value !== undefined && cell.value.name === name && (cause === 'removal' || cell.value.untilMs === undefined);
    if (!ends || (await store.cells.swap(cell, undefined))) return;
  }
}

/** Ends a claim that is no longer in force. @returns whether the claim is in force. */
export async function sweepClaim(store: Store, id: string): Promise<boolean> {
  const { cell, claim } = await standingOf(store, id);
  if (claim === undefined && cell.value !== undefined) await passOn(store, cell);
  return claim !== undefined;
}

/** Assigns a claim to its next job, whose delay counts from now, or deletes it. @returns false if it has changed. */
async function passOn(store: Store, cell: Cell<Claim>): Promise<boolean> {
  const next = cell.value?.next;
  if (next === undefined) return await store.cells.swap(cell, undefined);
  try {
    return (await assign(store, cell, { job: { ...next, timestamp: Date.now() } })) !== undefined;
  } catch (error) {
    if (!hasCode(error, ...REFUSALS)) throw error;
    // The caller has no part in that job, and must not fail with it.
    store.report(error);
    return await store.cells.swap(cell, undefined);
  }
}

/** Reads a claim once its job is no longer pending. */
async function readClaim(store: Store, id: string): Promise<Cell<Claim>> {
  for (;;) {
    const cell = await store.cells.read<Claim>(CLAIMS + id);
    const claim = cell.value;
    if (claim?.pending === undefined) return cell;
    if (await yieldTo(claim)) continue;
    const found = (await inspect(store, { name: claim.name }))?.job;
    if (found !== undefined && found !== claim.pending.namesake) await conclude(store, cell.name, claim, found);
    else {
      store.warnings.onStalledAdd();
      await unless(fulfill(store, cell.name, claim), ...REFUSALS);
    }
  }
}

/** Enqueues the pending job of a claim. @returns its ref. */
async function fulfill(store: Store, cell: string, claim: Claim, onStored?: OnStored): Promise<string> {
  const record = { ...recordOf(claim.pending!.job), name: claim.name };
  const ref = await enqueue(store, record, undefined, onStored).catch(async (error) => {
    if (hasCode(error, ...REFUSALS)) await conclude(store, cell, claim, undefined);
    throw error;
  });
  // An expired job still has the `jobId`, so nothing was stored.
  await conclude(store, cell, claim, ref === claim.pending!.namesake ? undefined : ref);
  return ref;
}

/** Records the ref of a pending job. A refused job has none, and undoes its claim. */
async function conclude(store: Store, cell: string, claim: Claim, ref: string | undefined): Promise<void> {
  const { replaces, earlier } = claim.pending!;
  // The replaced job may have become due since the claim was assigned.
  if (ref && replaces && !(await dropQueued(store, replaces))) await checkReplaced(store, replaces);
  await store.cells.update<Claim>(cell, (now) => {
    if (now?.name !== claim.name || now.atMs !== claim.atMs) return now;
    return ref === undefined ? earlier : { ...now, ref, pending: undefined };
  });
}

async function findHolder(store: Store, id: string, { name, ref, jobId }: Claim): Promise<Holder | undefined> {
  const found = await inspect(store, { name });
  // A jobId can pass to a job that has nothing to do with the claim.
  const isStranger = found?.value?.opts !== undefined && String(found.value.opts.deduplication?.id) !== String(id);
  const { job, state } = found && !isStranger ? found : ({ job: ref ?? found?.job, state: 'finished' } as const);
  return job === undefined ? undefined : { job, state, id: jobId ?? store.ids.automaticIdOf(job) };
}
