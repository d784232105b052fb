/** Step 3 of a commit: appends its batches to a target. A batch always has the same producer, epoch and sequence. */
import { clusterProducerId } from '../../broker/cluster-producers.ts';
import type { Context } from '../../broker/feature.ts';
import { LogError } from '../../protocol/index.ts';
import type { Home } from './home.ts';
import { type Commit, LANES, type Part } from './machine/index.ts';

/** What one target gets at once. */
const WINDOW_BYTES = 512 * 1024;
const EPOCHS = 2 ** 32;

export class Publisher {
  readonly #context: Context;
  readonly #home: Home;

  constructor(context: Context, home: Home) {
    this.#context = context;
    this.#home = home;
  }

  /** @param parts Those of one target. The ones that have arrived are removed. */
  async publish({ lane, serial }: Commit, parts: Part[]): Promise<void> {
    const { host, produce } = this.#context;
    const id = clusterProducerId(this.#home.groupId, Math.floor(serial / EPOCHS) * LANES + lane);
    const caller = { name: 'transactions', address: '', protocol: 'in-process' as const, inflightBytes: 0 };
    while (parts.length > 0 && !host.catalog.isDeleted(parts[0]!.target)) {
      const { target } = parts[0]!;
      const topic = host.catalog.topicOfGroup(target);
      if (topic === undefined || this.#home.isEnded) throw new LogError('NOT_YET');
      const { partition } = host.catalog.partitionOf(target)!;
      const request = { topic: { id: topic.id }, partition, redirect: false, isAnywhere: true, timeoutMs: 5_000 };
      let count = 0;
      for (let bytes = 0; count < parts.length && bytes < WINDOW_BYTES; count += 1) bytes += parts[count]!.bytes;
      const batches = await Promise.all(parts.slice(0, count).map((part) => this.#home.read(part)));
      const appends = batches.map((batch, at) => {
        const producer = { id, epoch: serial % EPOCHS, sequence: parts[at]!.before };
        return produce.append({ ...request, batch, producer }, caller);
      });
      const results = await Promise.allSettled(appends);
      if (results[0]!.status === 'rejected') throw results[0]!.reason;
      const failed = results.findIndex(({ status }) => status === 'rejected');
      parts.splice(0, failed < 0 ? count : failed);
    }
  }
}
