/** The client's side of a fetch session for one topic. Like Java's consumer, it sends only what has changed. */
import type { Message } from './wire.ts';

/** The first version of Fetch with sessions (KIP-227). */
export const SESSIONS_VERSION = 7;

export class SessionClient {
  id = 0;
  readonly #topic: string;
  #epoch = 0;
  #sent: ReadonlyMap<number, number> = new Map();

  constructor(topic: string) {
    this.#topic = topic;
  }

  /** @param offsets The offset of each wanted partition. */
  request(offsets: ReadonlyMap<number, number>): Message {
    const topic = this.#topic;
    const known = this.#sent;
    const partitions = [...offsets]
      .filter(([partition, offset]) => known.get(partition) !== offset)
      .map(([partition, fetchOffset]) => ({ partition, fetchOffset, partitionMaxBytes: 1 << 20 }));
    const forgottenTopicsData = [{ topic, partitions: [...known.keys()].filter((each) => !offsets.has(each)) }];
    this.#sent = new Map(offsets);
    const topics = [{ topic, partitions }];
    return { minBytes: 1, sessionId: this.id, sessionEpoch: this.#epoch, topics, forgottenTopicsData };
  }

  /** @param response Undefined if the connection has failed. */
  onResponse(response: Message): void {
    this.id = response?.sessionId ?? 0;
    this.#epoch = this.id === 0 ? 0 : this.#epoch + 1;
    if (this.id === 0) this.#sent = new Map();
  }
}
