/** Maps BullMQ's queue names and job ids to those of logdrive. */
import type { TopicInfo } from '../client/index.ts';
import type { StoredJob } from './records.ts';

/** A restore or promotion starts a timeline with at least this number. */
const LATER_TIMELINE_MIN = 2 ** 32;

/** No two queues share a topic, because the dot and the underscore are escaped too. */
export function topicOf(prefix: string, queue: string): string {
  const escaped = (text: string): string =>
    text.replace(/[^A-Za-z0-9-]/g, (char) => (char === '_' ? '__' : `_${char.charCodeAt(0).toString(16)}_`));
  return `${escaped(prefix) || '_'}.${escaped(queue)}`;
}

/**
 * A *ref* is logdrive's id of a job. An automatic BullMQ id is the job's offset plus one. A later timeline reuses the
 * offsets of lost jobs, so its jobs have their ref as their id.
 */
export class JobIds {
  #firstTimeline: number;

  constructor({ id, timelines }: TopicInfo) {
    this.#firstTimeline = timelines?.[0]?.number ?? id;
  }

  idOf(ref: string, { id, opts }: StoredJob): string {
    return id || opts.jobId || this.automaticIdOf(ref);
  }

  automaticIdOf(ref: string): string {
    const timeline = Number.parseInt(ref, 10);
    if (timeline >= LATER_TIMELINE_MIN) return ref;
    // The number changes if the topic is deleted and created again.
    this.#firstTimeline = timeline;
    return String(offsetOf(ref) + 1);
  }

  /** @returns undefined unless the id has the form of an automatic one. */
  refOf(id: string): string | undefined {
    if (/^[1-9]\d{0,14}$/.test(id)) return `${this.#firstTimeline}-0-${Number(id) - 1}`;
    return /^\d{10,16}-0-\d+$/.test(id) ? id : undefined;
  }
}

export function offsetOf(ref: string): number {
  return Number(ref.slice(ref.lastIndexOf('-') + 1));
}
