/**
 * The subscriptions and assignments that Kafka's consumers exchange through their coordinator. They are read only for
 * permissions and for display. Every version begins with its number and a list of topics; the rest is not read.
 */
export const CONSUMER_PROTOCOL = 'consumer';

export interface AssignedTopic {
  readonly topic: string;
  readonly partitions: readonly number[];
}

export function subscribedTopics(subscription: Uint8Array): readonly string[] {
  return topicsIn(subscription, (reader) => reader.text());
}

export function assignedTopics(assignment: Uint8Array): readonly AssignedTopic[] {
  return topicsIn(assignment, (reader) => ({ topic: reader.text(), partitions: reader.list(() => reader.int(4)) }));
}

/** Encodes version 0, without user data. */
export function encodeAssignment(topics: readonly AssignedTopic[]): Uint8Array {
  const int = (value: number, size = 4): Buffer => {
    const bytes = Buffer.alloc(size);
    bytes.writeUIntBE(value, 0, size);
    return bytes;
  };
  const items = topics.flatMap(({ topic, partitions }) => {
    return [int(topic.length, 2), Buffer.from(topic), int(partitions.length), ...partitions.map((each) => int(each))];
  });
  return Buffer.concat([int(0, 2), int(topics.length), ...items, int(0)]);
}

/** Members may agree on a format of their own, which has no topics for us. */
function topicsIn<T>(bytes: Uint8Array, read: (reader: Reader) => T): readonly T[] {
  const reader = new Reader(bytes);
  reader.int(2);
  const topics = reader.list(() => read(reader));
  return reader.isPastEnd ? [] : topics;
}

class Reader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  get isPastEnd(): boolean {
    return this.#at > this.#bytes.length;
  }

  int(size: number): number {
    this.#at += size;
    return this.isPastEnd ? 0 : this.#bytes.readUIntBE(this.#at - size, size);
  }

  text(): string {
    const length = this.int(2);
    this.#at += length;
    return this.#bytes.toString('utf8', this.#at - length, this.#at);
  }

  list<T>(read: () => T): T[] {
    const items: T[] = [];
    for (let left = this.int(4); left > 0 && !this.isPastEnd; left--) items.push(read());
    return items;
  }
}
