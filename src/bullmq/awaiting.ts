/** Hides late events from waitUntilFinished(), which would take the end of an earlier job or attempt for its own. */
import type { Job } from 'bullmq';
import { Backend } from './backend.ts';
import { jobOffsets } from './records.ts';

type Listener = (args: object, id: string) => void;

export function filterAwaitedEvents(jobClass: typeof Job): void {
  const { prototype, fromJSON } = jobClass;
  jobClass.fromJSON = function (this: typeof Job, queue, json, id) {
    const job = fromJSON.call(this, queue, json, id);
    const offset = jobOffsets.get(json.opts);
    if (offset !== undefined) jobOffsets.set(job.opts, offset);
    return job;
  } as typeof fromJSON;
  const { waitUntilFinished } = prototype;
  prototype.waitUntilFinished = function (this: Job, events, ttl) {
    const backend: unknown = Reflect.get(this, 'backend');
    return waitUntilFinished.bind(this)(backend instanceof Backend ? filtered(events, backend, this) : events, ttl);
  };
}

function filtered<Events extends NodeJS.EventEmitter>(events: Events, backend: Backend, job: Job): Events {
  const filters = new Map<string, Listener>();
  return Object.assign(Object.create(events), {
    on(name: string, listener: Listener): void {
      filters.set(name, (args, id) => {
        // If the lookup fails, the polling of outcomes.ts ends the wait.
        backend.isOwnEnd(job, id, name.startsWith('failed')).then(
          (isOwn) => isOwn && listener(args, id),
          (error) => events.emit('error', error),
        );
      });
      backend.countListener(job.id!, 1);
      events.on(name, filters.get(name)!);
    },
    removeListener(name: string): void {
      const filter = filters.get(name);
      if (filter === undefined) return;
      filters.delete(name);
      backend.countListener(job.id!, -1);
      events.removeListener(name, filter);
    },
  });
}
