/** A member of the consumer protocol (KIP-848) that sends one heartbeat at a time, when the test says so. */
import { expect } from 'vitest';
import { commitRequest } from './requests.ts';
import type { Message, Wire } from './wire.ts';

export function firstHeartbeat(groupId: string, memberId: string, subscribedTopicNames: readonly string[]): Message {
  return { groupId, memberId, memberEpoch: 0, rebalanceTimeoutMs: 60_000, subscribedTopicNames, topicPartitions: [] };
}

export class Member {
  wire: Wire;
  epoch = 0;
  /** The assignment and the interval of the last response. */
  assigned: Message[] = [];
  intervalMs = 0;
  /** The fields of a full heartbeat. */
  readonly fields: Message;

  constructor(wire: Wire, id: string, fields: object = {}) {
    this.wire = wire;
    this.fields = { ...firstHeartbeat('billing', id, ['orders']), ...fields };
  }

  /** The fields of a commit. */
  get claim(): Message {
    return { groupId: this.fields.groupId, memberId: this.fields.memberId, generationId: this.epoch };
  }

  get partitions(): number[] {
    return this.assigned.flatMap(({ partitions }) => partitions).sort();
  }

  /** Sends only the given fields, and then gives the coordinator time. @returns the error code. */
  async beat(fields: object = {}): Promise<number> {
    const request = { ...this.claim, memberEpoch: this.epoch, ...fields };
    const response = await this.wire.ask('ConsumerGroupHeartbeat', request);
    await new Promise((resolve) => setTimeout(resolve, 500));
    if (response.errorCode !== 0) return response.errorCode;
    this.epoch = response.memberEpoch;
    this.assigned = response.assignment?.topicPartitions ?? [];
    this.intervalMs = response.heartbeatIntervalMs;
    return 0;
  }

  /** Sends all fields, which confirms the last assignment. */
  confirm(): Promise<number> {
    return this.beat({ ...this.fields, memberEpoch: this.epoch, topicPartitions: this.epoch > 0 ? this.assigned : [] });
  }

  /** Joins or continues, and takes what the coordinator offers. */
  async settle(): Promise<this> {
    for (let left = 3; left > 0; left -= 1) expect(await this.confirm()).toBe(0);
    return this;
  }

  /** @returns the error code. */
  async commit(partition: number, offset: number, claim: Message = this.claim): Promise<number> {
    const response = await this.wire.ask('OffsetCommit', commitRequest(claim, 'orders', offset, partition));
    return response.topics[0].partitions[0].errorCode;
  }
}
