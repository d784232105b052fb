/** All that logdrive may do differently from Redis. Each entry quotes the manual's page on BullMQ. */
import type { JobsOptions } from 'bullmq';
import { type Call, show } from './calls.ts';
import type { SeenJob, View } from './driver.ts';
import type { Both } from './sides.ts';

export interface Step extends Both<View> {
  /** The calls so far, and the method of the last one. */
  readonly calls: readonly Call[];
  readonly method: string;
  /** The view of Redis before the call. */
  readonly before: View;
  readonly hasFaults: boolean;
}

interface Difference {
  /** Words of the title of a table row or list item, and words of its whole text. */
  readonly row: readonly [area: string, words: string];
  /** Matches an UNSUPPORTED error. Redis does not get that call, so it must have changed nothing. */
  readonly refusal?: RegExp;
  /** Removes the difference from a view. */
  readonly mask?: (view: View, step: Step) => void;
  /** Whether the queues may differ from this step on. */
  readonly divergesAt?: (step: Step) => boolean;
  /** Whether the queues may differ from the next step on. */
  readonly divergesAfter?: (step: Step) => boolean;
}

const queuedIn = ({ jobs }: View): SeenJob[] => [...jobs.waiting, ...jobs.prioritized];
const idsIn = ({ jobs }: View): unknown[] => Object.values(jobs).flatMap((list) => list.map(({ id }) => id));
const byId = (a: SeenJob, b: SeenJob): number => a.id!.localeCompare(b.id!);

/** The calls with a value that Redis accepts, but does not read as it is meant. */
const MISREAD: readonly RegExp[] = [
  /(?<!type: '\w+', )delay: '/,
  /every: '/,
  /(name|id): Infinity/,
  /(type|id): null/,
  /(moveToDelayed|setGlobalConcurrency)\(.*Infinity/,
  /(rateLimit|setGlobalRateLimit|log)\(.*null/,
  /getJobLogs\(.*('1'|Infinity)/,
];

function schedulersIn({ schedulers, result }: View): View['schedulers'] {
  return [...schedulers, result as View['schedulers']].flat().filter((scheduler) => scheduler?.key !== undefined);
}

function jobsIn({ jobs, result }: View): SeenJob[] {
  return [...Object.values(jobs), result as SeenJob].flat().filter((job) => job?.opts !== undefined);
}

/** Drops null and both forms of Infinity. */
function onlyFinite<T>(options: T): T {
  return JSON.parse(JSON.stringify(options), (_, value) =>
    value === null || value === Number.MAX_SAFE_INTEGER ? undefined : value,
  );
}

export const DIFFERENCES: readonly Difference[] = [
  { row: ['`lifo`', 'Use priorities'], refusal: /lifo/ },
  { row: ['A `priority` above 31', '0 to 31'], refusal: /priority (32|Infinity)/ },
  { row: ['`deduplication` with', '`reschedule`'], refusal: /reschedule/ },
  { row: ['`skipStalledCheck`', '`maxStalledCount: 0`'], refusal: /skipStalledCheck/ },
  { row: ['A `lockDuration`', 'more than 37.5 minutes'], refusal: /lockDuration of more/ },
  { row: ['A rate limit', 'without'], refusal: /a rate limit of/ },
  {
    row: ["`retry('completed')`", '`changePriority()` outside'],
    refusal: /retrying a completed job|changePriority\(\) outside/,
  },
  { row: ['`extendLock()`', 'longer than'], refusal: /extendLock/ },
  { row: ['A `delay` or `every`', 'ten years'], refusal: /ten years/ },
  {
    row: ['Outages', 'may still take effect'],
    divergesAt: ({ hasFaults, before, redis, logdrive }) =>
      hasFaults &&
      ['CONNECTION', 'NO_LEADER', 'TIMEOUT'].includes(`${logdrive.error?.code}`) &&
      idsIn(before).every((id) => idsIn(logdrive).includes(id) || !idsIn(redis).includes(id)),
  },
  // The driver replaces these with labels.
  { row: ['Automatic ids', 'with gaps'] },
  { row: ['Delays', 'A due job becomes `waiting` even without a worker'], divergesAt: ({ redis }) => redis.due > 0 },
  {
    row: ['Events', '`deduplicatedJobId` only for a replaced job'],
    mask: ({ events }) => {
      for (const event of Object.values(events).flat()) {
        if (events[`${event.deduplicatedJobId}`]?.[0]?.event !== 'removed') delete event.deduplicatedJobId;
      }
    },
  },
  {
    row: ['Counts', 'the priority that a job was added with'],
    divergesAt: ({ redis }) => queuedIn(redis).some((job) => job.priority !== (job.opts.priority ?? 0)),
  },
  {
    row: ['Lists', 'in the order in which they were added'],
    mask: ({ jobs }) => {
      for (const list of [jobs.waiting, jobs.prioritized, jobs.active, jobs.failed]) list.sort(byId);
    },
  },
  {
    row: ['Order', '`promoteJobs()` and `retryJobs()` keep no order'],
    divergesAfter: ({ method, redis }) =>
      ['promoteJobs', 'retryJobs'].includes(method) && Object.keys(redis.events).length > 1,
  },
  {
    row: ['Returned values', 'Stored options keep a `null`'],
    mask: (view) => {
      for (const job of jobsIn(view)) job.opts = { attempts: 0, ...onlyFinite(job.opts) };
      for (const scheduler of schedulersIn(view)) {
        scheduler.template = onlyFinite({ opts: {}, ...scheduler.template });
      }
    },
  },
  {
    row: ['Returned values', "`promoteJobs()` resets a job's `delay`"],
    mask: (view, { calls }) => {
      if (!calls.some(([, method]) => method === 'promoteJobs')) return;
      for (const job of jobsIn(view)) if (!view.jobs.delayed.includes(job)) job.delay = 0;
    },
  },
  {
    row: ['Returned values', '`clean()` returns its ids in another order'],
    mask: ({ result }, { method }) => {
      if (method === 'clean' && Array.isArray(result)) result.sort();
    },
  },
  {
    row: ['Returned values', 'also count unchanged fields'],
    mask: (view, { method }) => {
      if (/^(set|remove)Global/.test(method)) view.result = typeof view.result;
    },
  },
  {
    row: ['Returned values', 'returns nothing instead of `[]`'],
    mask: (view, { method }) => {
      if (method === 'moveToCompleted' || method === 'moveToFailed') view.result ??= [];
    },
  },
  {
    row: ['Order', 'keep priorities'],
    divergesAt: ({ method, before: { jobs } }) =>
      (({ promoteJobs: jobs.delayed, retryJobs: jobs.failed })[method] ?? []).some((job) => job.priority),
  },
  {
    row: ['Order', '`moveToWait()`'],
    divergesAfter: ({ method, calls, before }) =>
      method === 'moveToWait' &&
      queuedIn(before).some(({ id }) => calls.some((call) => call[1] === method && call[2] === id)),
  },
  {
    row: ['Schedulers', 'resets the `offset`'],
    mask: (view, { calls }) => {
      for (const scheduler of schedulersIn(view)) {
        const upserts = calls.filter(([, method, key]) => method === 'upsertJobScheduler' && key === scheduler.key);
        if (upserts.length > 1) delete scheduler.offset;
      }
    },
  },
  {
    row: ['Schedulers', "`drain()` keeps a scheduler's next run"],
    divergesAt: ({ method, before }) => method === 'drain' && before.jobs.waiting.some((job) => job.repeatJobKey),
  },
  {
    row: ['Schedulers', 'An unchanged upsert keeps the next run'],
    divergesAt: ({ method, calls }) => {
      if (method !== 'upsertJobScheduler') return false;
      const upserts = calls.filter((call) => call[1] === method).map((call) => show(call).replace('null', '{}'));
      return upserts.at(-1) === upserts.at(-2);
    },
  },
  {
    row: ['Schedulers', 'also removes a promoted run'],
    divergesAt: ({ method, calls, before }) =>
      method === 'removeJobScheduler' &&
      queuedIn(before).some((job) => job.repeatJobKey === calls.at(-1)![2] && job.opts.delay),
  },
  {
    row: ['Options', 'misreads'],
    divergesAt: ({ calls }) => MISREAD.some((pattern) => pattern.test(show(calls.at(-1)!))),
  },
  {
    row: ['keepLastIfActive', 'active'],
    divergesAt: ({ calls, before }) => {
      const { id, keepLastIfActive } = (calls.at(-1)![4] as JobsOptions | undefined)?.deduplication ?? {};
      const active = before.jobs.active.filter((job) => job.deduplicationId === id);
      return Boolean(keepLastIfActive) && active.some(({ opts }) => !opts.deduplication!.keepLastIfActive);
    },
  },
  // The test of the orders of closing allows this one.
  { row: ['Closing', 'still works'] },
];
