/** Adds a job with the option `deduplication`. Each attempt acts on one reading of its claim; see claims.ts. */

import { announceJob } from './adding.ts';
import { assign, CLAIMS, type Claim, checkLateJob, randomName, type Standing, standingOf, yieldTo } from './claims.ts';
import { unless } from './errors.ts';
import { checkReplaced, findJob } from './lookup.ts';
import { durationOf, numberOf } from './numbers.ts';
import { jobOffsets, recordOf, type StoredJob } from './records.ts';
import type { Store } from './store.ts';

/** Calls that wait together add at most one job. @returns its id, or that of the one that they duplicate. */
export async function addDeduplicated(store: Store, job: StoredJob): Promise<string> {
  const { id: deduplicationId } = job.opts.deduplication!;
  const kind = needsOwnClaim(job) ? Symbol() : JSON.stringify([job.opts.deduplication, debounces(job)]);
  const [jobId, later] = await store.turns.share(CLAIMS + deduplicationId, kind, job, (jobs) =>
    claimAndAdd(store, jobs.at(debounces(job) ? -1 : 0)!),
  );
  if (later > 0) store.events.emit('deduplicated', { jobId, deduplicationId });
  return jobId;
}

async function claimAndAdd(store: Store, job: StoredJob): Promise<string> {
  const { jobId, deduplication } = job.opts;
  const rivals = new Set<string>();
  for (;;) {
    const standing = await standingOf(store, deduplication!.id);
    const original = jobId && (await findJob(store, jobId));
    if (original) {
      jobOffsets.set(job.opts, original.offset);
      store.events.emit('duplicated', { jobId });
      return jobId;
    }
    const { claim } = standing;
    let id: string | undefined;
    if (isDuplicate(job, standing)) id = await suppress(store, job, standing);
    else if (needsOwnClaim(job) || claim?.jobId || claim?.keepsLast) id = await addAssigned(store, job, standing);
    else id = await addOpenly(store, job, standing, rivals);
    if (id !== undefined) return id;
  }
}

function isDuplicate({ opts }: StoredJob, { claim, holder }: Standing): boolean {
  const { replace, keepLastIfActive } = opts.deduplication!;
  if (holder === undefined || (replace && holder.state === 'postponed')) return false;
  // The worker of a job without that option would never add the next one.
  return !(keepLastIfActive && holder.state === 'running' && !claim?.keepsLast);
}

/** @returns the id of the holder, or undefined if the claim has changed. */
async function suppress(store: Store, job: StoredJob, { cell, claim, holder }: Standing): Promise<string | undefined> {
  const { extend, replace, keepLastIfActive } = job.opts.deduplication!;
  const isKept = Boolean(keepLastIfActive) && holder!.state === 'running';
  // This lookup refuses a malformed id, which would otherwise fail only the worker that adds the job.
  if (isKept && job.opts.jobId) await unless(store.queue.getJob({ name: job.opts.jobId }), 'NOT_FOUND');
  const untilMs = extend && !replace && !claim!.keepsLast ? expiryOf(job) : undefined;
  const change = isKept ? { next: job } : untilMs && { untilMs, ref: holder!.job };
  if (change && !(await store.cells.swap(cell, { ...claim!, ...change }))) return undefined;
  if (isKept || !replace) announceDuplicate(store, job, holder!.id, job.opts.jobId || undefined);
  return holder!.id;
}

/** @returns the id of the job, or undefined if the claim must be read again. */
async function addAssigned(store: Store, job: StoredJob, standing: Standing): Promise<string | undefined> {
  const { cell, claim, holder } = standing;
  if (claim !== undefined && holder === undefined) {
    if (await yieldTo(claim)) return undefined;
    store.warnings.onStalledAdd();
  }
  const replaced = holder?.state === 'postponed' ? holder : undefined;
  const announce = replaced && ((id: string) => announceReplacement(store, job, id, replaced.id));
  const pending = { job, replaces: replaced?.job, earlier: claim };
  return await assign(store, cell, pending, expiryOf(job, replaced && claim), announce);
}

/**
 * @param rivals The refs of the jobs that have overtaken earlier attempts.
 * @returns the id of the job that has the claim, or undefined if the claim must be read again.
 */
async function addOpenly(
  store: Store,
  job: StoredJob,
  { cell, claim: old, holder: replaced }: Standing,
  rivals: Set<string>,
): Promise<string | undefined> {
  const { id: deduplicationId, extend, replace } = job.opts.deduplication!;
  const atMs = Date.now();
  const untilMs = replaced ? expiryOf(job, old) : (extend && expiryOf(job)) || (old?.untilMs ?? expiryOf(job));
  const claim = { name: randomName(), atMs, ...old, untilMs };
  const hasChanged = old === undefined || untilMs !== old.untilMs;
  // A replacement extends the claim afterwards, so that its failure suppresses no later job.
  if (hasChanged && !replaced && !(await store.cells.swap(cell, claim))) return undefined;
  const keepNameMs = durationOf('ttl', (untilMs ?? 0) - atMs);
  const record = { ...recordOf(job), name: claim.name, keepNameMs, replace: replaced !== undefined };
  const { id: ref, isNew } = await store.appender.append(record);
  if (replace && !isNew && !rivals.has(ref)) {
    // Another process has stored its job first, which the next attempt replaces.
    rivals.add(ref);
    return undefined;
  }
  if (isNew && (keepNameMs > 0 || (replaced && hasChanged))) {
    await store.cells.update<Claim>(cell.name, (now) => (now?.name === claim.name ? { ...claim, ref } : now));
  }
  if (isNew) await (replaced ? checkReplaced(store, replaced.job) : checkLateJob(store, deduplicationId, claim));
  const id = store.ids.automaticIdOf(ref);
  if (replaced) announceReplacement(store, job, id, replaced.id);
  if (isNew) announceJob(store, id, job);
  else announceDuplicate(store, job, id);
  return id;
}

/** When a claim for the job ends, if it has a `ttl`. A replacement without `extend` keeps the end of its claim. */
function expiryOf(job: StoredJob, replaced?: Claim): number | undefined {
  const { ttl, extend, keepLastIfActive } = job.opts.deduplication!;
  const ttlMs = keepLastIfActive ? 0 : durationOf('ttl', numberOf(ttl));
  if (ttlMs === 0) return undefined;
  if (replaced !== undefined && !extend) return replaced.untilMs;
  // A ttl that equals the delay must end before the job starts, or it would suppress a later update.
  return (debounces(job) ? job.timestamp : Date.now()) + ttlMs;
}

function needsOwnClaim({ opts }: StoredJob): boolean {
  return Boolean(opts.jobId || opts.deduplication!.keepLastIfActive);
}

function debounces({ opts }: StoredJob): boolean {
  return Boolean(opts.deduplication!.replace) && Number(opts.delay) > 0;
}

function announceReplacement(store: Store, job: StoredJob, id: string, replacedId: string): void {
  store.events.emit('removed', { jobId: replacedId, prev: 'delayed' });
  announceDuplicate(store, job, id, replacedId);
}

function announceDuplicate({ events }: Store, { opts }: StoredJob, jobId: string, deduplicatedJobId?: string): void {
  events.emit('deduplicated', { jobId, deduplicationId: opts.deduplication!.id, deduplicatedJobId });
}
