/**
 * Keeps the appends of all Kafka connections below the limits at which the node refuses some. Kafka's clients expect
 * backpressure instead: unless they are idempotent, the retry of a refused batch lands behind its successors.
 * Partitions share the window as base/shares.ts describes.
 */
import { usedFraction } from '../../../base/shares.ts';
import { NODE_INFLIGHT_BYTES_MAX } from '../../../protocol/index.ts';

/** A peer refuses more than 1,024 appends at once. Half of them are left to the other protocols. */
const FORWARDED_BATCHES_MAX = 512;

export class AppendWindow {
  readonly #bytesMax: number;
  readonly #bytesOf = new Map<string, number>();
  /** The bytes that a partition's leader would hold if every node forwarded as much as this node. */
  readonly #clusterBytesOf = new Map<string, number>();
  readonly #waiting: (() => void)[] = [];
  #bytes = 0;

  /** @param uncommittedBytesMax The limit of a partition, which has room for at least two of the largest batches. */
  constructor(uncommittedBytesMax: number) {
    this.#bytesMax = Math.min(uncommittedBytesMax, NODE_INFLIGHT_BYTES_MAX) / 2;
  }

  hasRoom(partition: string): boolean {
    if ((this.#clusterBytesOf.get(partition) ?? 0) >= this.#bytesMax) return false;
    return usedFraction(this.#bytesOf.get(partition) ?? 0, this.#bytes, this.#bytesMax) < 1;
  }

  /** Resolves when any append or connection has ended. Callers continue in the order of their calls. */
  changed(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** @returns the function that ends the append. */
  add(partition: string, bytes: number): () => void {
    this.#count(partition, bytes);
    return () => {
      this.#count(partition, -bytes);
      this.wake();
    };
  }

  /** Adds an append that may be forwarded. It has a minimum size, so that the window also limits their number. */
  addForwarded(partition: string, bytes: number, nodeCount: number): () => void {
    const end = this.add(partition, Math.max(bytes, Math.ceil(this.#bytesMax / FORWARDED_BATCHES_MAX)));
    addTo(this.#clusterBytesOf, partition, bytes * nodeCount);
    return () => {
      addTo(this.#clusterBytesOf, partition, -bytes * nodeCount);
      end();
    };
  }

  wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  #count(partition: string, bytes: number): void {
    this.#bytes += bytes;
    addTo(this.#bytesOf, partition, bytes);
  }
}

function addTo(sums: Map<string, number>, partition: string, bytes: number): void {
  const sum = (sums.get(partition) ?? 0) + bytes;
  if (sum === 0) sums.delete(partition);
  else sums.set(partition, sum);
}
