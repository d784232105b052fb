/** A consumer of one topic on one connection, with a fetch session. */
import { expect } from 'vitest';
import { consumed } from './requests.ts';
import { SessionClient } from './session-client.ts';
import type { Message, Wire } from './wire.ts';

export class Consumer {
  readonly session: SessionClient;
  readonly offsets: Map<number, number>;
  readonly #wire: Wire;

  constructor(wire: Wire, topic: string, partitions: number) {
    this.#wire = wire;
    this.session = new SessionClient(topic);
    this.offsets = new Map(Array.from({ length: partitions }, (_, partition) => [partition, 0]));
  }

  /** Fetches once. @returns the values or the error code of each partition that the response names. */
  async poll(limits: object = {}): Promise<Record<number, readonly string[] | number>> {
    const response = await this.#wire.ask('Fetch', { ...this.session.request(this.offsets), ...limits });
    expect(response.errorCode).toBe(0);
    this.session.onResponse(response);
    const partitions = response.responses.flatMap((topic: Message) => topic.partitions);
    return Object.fromEntries(
      partitions.map((each: Message) => [each.partitionIndex, each.errorCode || this.#take(each)]),
    );
  }

  #take({ partitionIndex, records, highWatermark }: Message): readonly string[] {
    const { values, next } = consumed(records, this.offsets.get(partitionIndex));
    if (values.length > 0 && highWatermark !== -1) expect(highWatermark).toBeGreaterThanOrEqual(next);
    this.offsets.set(partitionIndex, next);
    return values;
  }
}
