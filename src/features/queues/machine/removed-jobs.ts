/**
 * The jobs that a trim or an operator has removed while they were leased. They stay here until a leader
 * knows that they have stopped, so that its successors still count them as running.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import { flag, type Layout, list, struct, varint } from '../../../machines/index.ts';
import { WORKER_ID } from './commands.ts';
import type { GrantedJob, RemovedJob } from './types.ts';

const listedIn: Layout<number | undefined> = {
  write(writer, sequence) {
    flag.write(writer, sequence !== undefined);
    if (sequence !== undefined) writer.varint(sequence);
  },
  read: (reader) => (flag.read(reader) ? reader.varint() : undefined),
};
const JOBS = list(
  varint,
  struct<RemovedJob>({ offset: varint, grant: varint, worker: WORKER_ID, keyHash: varint, listedIn }),
);

export class RemovedJobs {
  #jobs: RemovedJob[];

  constructor(jobs: readonly RemovedJob[] = []) {
    this.#jobs = [...jobs];
  }

  get all(): readonly RemovedJob[] {
    return this.#jobs;
  }

  add(job: RemovedJob): void {
    this.#jobs.push(job);
  }

  markListed(jobs: readonly GrantedJob[], sequence: number): void {
    const listed = new Set(jobs.map(deliveryKey));
    this.#jobs = this.#jobs.map((job) => (listed.has(deliveryKey(job)) ? { ...job, listedIn: sequence } : job));
  }

  delete(jobs: readonly GrantedJob[]): void {
    const stopped = new Set(jobs.map(deliveryKey));
    this.#jobs = this.#jobs.filter((job) => !stopped.has(deliveryKey(job)));
  }

  /** The jobs are sorted, because a replica that was restored from a snapshot removes them in another order. */
  encode(writer: ByteWriter): void {
    const sorted = this.#jobs.toSorted((a, b) => a.offset - b.offset || a.grant - b.grant);
    JOBS.write(writer, sorted);
  }

  static decode(reader: ByteReader): RemovedJobs {
    return new RemovedJobs(JOBS.read(reader));
  }
}

export function deliveryKey({ offset, grant }: GrantedJob): string {
  return `${offset} ${grant}`;
}
