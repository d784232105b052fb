/** Restores the repeatable jobs of BullMQ 5 as job schedulers. Version 6 would silently ignore `repeat`. */
import type { JobsOptions, Queue, RepeatOptions } from 'bullmq';
import { Backend } from './backend.ts';
import { unsupported } from './errors.ts';
import { isRepeatable } from './records.ts';

interface Repeat extends RepeatOptions {
  readonly key?: string;
  readonly jobId?: string;
  readonly utc?: boolean;
}

/** add() changes only for the queues that logdrive stores. */
export function restoreRepeatables(prototype: Queue): void {
  const { add } = prototype;
  const methods: ThisType<Queue> = {
    add(name: string, data: unknown, options?: JobsOptions & { readonly repeat?: Repeat }) {
      if (!options || !isRepeatable(options) || !(this.getBackend() instanceof Backend))
        return add.call(this, name, data, options);
      const { repeat, ...rest } = options;
      return addRepeatable(this, name, data, repeat!, rest);
    },
    async getRepeatableJobs(start?: number, end?: number, asc?: boolean) {
      return (await this.getJobSchedulers(start, end, asc)).map((one) => ({ ...one, id: jobIdIn(one.key) }));
    },
    removeRepeatable(name: string, repeat: Repeat, jobId?: string) {
      return this.removeJobScheduler(keyOf(name, repeat, jobId));
    },
    removeRepeatableByKey(key: string) {
      return this.removeJobScheduler(key);
    },
  };
  for (const [name, value] of Object.entries(methods)) {
    Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
  }
}

async function addRepeatable(
  queue: Queue,
  name: string,
  data: unknown,
  repeat: Repeat,
  options: JobsOptions,
): Promise<unknown> {
  const { jobId, delay, ...opts } = options;
  if (delay) throw unsupported('the option delay together with repeat. Use repeat.startDate');
  const { key: _key, jobId: _jobId, utc, ...times } = repeat;
  if (utc) times.tz = 'UTC';
  if (times.every) {
    // A scheduler starts at once, but a repeatable job at the next multiple of its interval.
    if (!times.immediately) times.startDate ??= (Math.floor(Date.now() / times.every) + 1) * times.every;
    times.immediately = false;
  }
  return await queue.upsertJobScheduler(keyOf(name, repeat, jobId), times, { name, data, opts });
}

/** BullMQ 6 refuses some keys with colons, as leftovers of version 5. */
function keyOf(name: string, repeat: Repeat, jobId = repeat.jobId): string {
  const { key, endDate, tz, pattern, every } = repeat;
  const parts = [name, jobId, endDate && new Date(endDate).getTime(), tz, pattern || every];
  return key ?? parts.map((part) => String(part ?? '').replace(/[%:|]/g, encodeURIComponent)).join('|');
}

function jobIdIn(key: string): string | null {
  const parts = key.split('|');
  return (parts.length === 5 && parts[1]!.replace(/%(25|3A|7C)/g, decodeURIComponent)) || null;
}
