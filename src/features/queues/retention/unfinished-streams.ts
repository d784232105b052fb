/** Keeps the idle streams of a topic with queues as long as one of their records is an unfinished job. */
import { NUMBER_MAX } from '../../../protocol/index.ts';
import type { IdleStream, StreamHolder } from '../../streams/index.ts';
import type { QueueContext } from '../context.ts';
import { carriedOfKey, readCarried } from '../jobs/carried-jobs.ts';
import { keyHashOf } from '../key-hash.ts';
import type { Queues as QueueMachine } from '../machine/index.ts';

const OFFSETS_AT_ONCE = 1_000;

export class UnfinishedStreams implements StreamHolder {
  readonly #context: QueueContext;
  readonly #machineOf: (groupId: number) => QueueMachine | undefined;

  /** @param machineOf The queues of a partition that this node leads. */
  constructor(context: QueueContext, machineOf: (groupId: number) => QueueMachine | undefined) {
    this.#context = context;
    this.#machineOf = machineOf;
  }

  areIn(topic: string): boolean {
    return this.#context.host.catalog.topic(topic)?.queues !== undefined;
  }

  /** A stream stays if its offsets cannot be read, or a queue has not been opened yet. */
  async isNeeded({ topic, stream, partition, last }: IdleStream): Promise<boolean> {
    const machine = this.#machineOf(partition.groupId);
    // Each search visits all carried jobs, and many streams are checked at once.
    if (machine?.keepIndex !== undefined) await this.#context.nextTick();
    const queues = (this.#context.host.catalog.topic(topic)?.queues ?? []).map(({ name }) => machine?.get(name));
    const carried = machine?.carried.offsetsOfKey(keyHashOf(Buffer.from(stream))) ?? [];
    if (carried.some((offset) => machine?.isUnsettled(offset))) return true;
    const firstUnsettled = Math.min(...queues.map((queue) => queue?.firstUnsettled ?? 0));
    for (let after = Math.max(firstUnsettled, partition.reads.earliest) - 1; after < last;) {
      const offsets = await partition.reads.offsetsOf(Buffer.from(stream), after, OFFSETS_AT_ONCE);
      if (offsets === undefined || 'kind' in offsets) return true;
      if (offsets.some((offset) => queues.some((queue) => queue?.isSettled(offset) !== true))) return true;
      after = offsets.at(-1) ?? last;
    }
    return false;
  }

  async hasCopies(name: string, partition: number, stream: string): Promise<boolean> {
    const [topic, key] = [this.#context.routes.topic({ name }), Buffer.from(stream)];
    const { records } = await readCarried(this.#context, topic, partition, carriedOfKey(key, NUMBER_MAX));
    return records.some((record) => record.key !== undefined && key.equals(record.key));
  }
}
