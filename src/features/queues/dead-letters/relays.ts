/**
 * What leaves the partitions of this node, and the operations of people on it, from any node. The work is done by the
 * leader of a partition (relay.ts).
 */

import type { Env } from '../../../base/env.ts';
import type { Metrics } from '../../../base/metrics.ts';
import type { Caller } from '../../../broker/api.ts';
import type { Fetch } from '../../../broker/fetch.ts';
import { LeaderRequests } from '../../../broker/leader-requests.ts';
import type { Produce } from '../../../broker/produce.ts';
import { type AnswerOf, type CallTypes, decodeCall, encodeCall, type Peers } from '../../../cluster/index.ts';
import type { CatalogQueue, CatalogTopic } from '../../../machines/index.ts';
import type { Host, Routes, TopicLog } from '../../../node/index.ts';
import { type DecodedRecord, type FieldsOf, LogError } from '../../../protocol/index.ts';
import type { DeadLetterRef, Queues as QueueMachine } from '../machine/index.ts';
import { recordIn, recordsOf } from './letters.ts';
import { Relay } from './relay.ts';

export interface RelaysParts {
  readonly nodeId: string;
  readonly env: Env;
  readonly metrics: Metrics;
  readonly peers: Peers;
  readonly host: Host;
  readonly routes: Routes;
  readonly produce: Produce;
  readonly fetch: Fetch;
  readonly batchBytesMax: number;
}

const REQUEST_MS = 9_000;

export class Relays {
  readonly #parts: RelaysParts;
  readonly #requests: LeaderRequests;
  /** By group. */
  readonly #led = new Map<number, Relay>();
  /** Limits what all relays of this node have in flight, as for a connection. */
  readonly #caller: Caller = { name: 'relay', address: '', protocol: 'in-process', inflightBytes: 0 };

  constructor(parts: RelaysParts) {
    this.#parts = parts;
    this.#requests = new LeaderRequests(parts, (_, body) => this.onRequest(body));
  }

  /** See TopicMachine.lead. */
  lead(groupId: number, machine: QueueMachine, log: TopicLog): () => void {
    const { env, host, produce, batchBytesMax } = this.#parts;
    const relay = new Relay({
      env,
      groupId,
      machine,
      log,
      batchBytesMax,
      catalog: () => host.catalog,
      append: (request) => produce.append(request, this.#caller),
      readCopy: async (copy) => {
        const letter = await this.readRecord(copy);
        return letter && recordIn(letter);
      },
    });
    this.#led.set(groupId, relay);
    return () => {
      relay.end();
      if (this.#led.get(groupId) === relay) this.#led.delete(groupId);
    };
  }

  /** To be called every TICK_MS. */
  tick(): void {
    let [open, stopped] = [0, 0];
    for (const relay of this.#led.values()) {
      if (relay.isUnused) continue;
      relay.tick();
      const { counts } = relay;
      open += counts.open;
      stopped += counts.stopped;
    }
    this.#parts.metrics.set('logdrive_relay_open', open);
    this.#parts.metrics.set('logdrive_relay_stopped', stopped);
  }

  /** Why the rejected records of a queue stay, in a partition that this node leads. */
  troubleOf(groupId: number, queue: string): string | undefined {
    return this.#led.get(groupId)?.troubleOf(queue);
  }

  /** From another node, for a partition that this one leads. */
  async onRequest(body: Uint8Array): Promise<readonly Uint8Array[]> {
    const { groupId, decide, letters } = decodeCall(body, 'relay').head;
    const relay = this.#led.get(groupId);
    if (relay === undefined) throw new LogError('NOT_LEADER');
    if (letters !== undefined) return encodeCall(await relay.letters(letters));
    if (decide !== undefined) return encodeCall({ records: await relay.decide(decide.queue, decide.isDropped) });
    // Of a node of version 0.2.0.
    throw new LogError('UNSUPPORTED', 'Dead letters can be sent back once all nodes have the version of this one.');
  }

  /** As the catalog has the queues of a partition that this node leads. */
  know(groupId: number, queues: readonly CatalogQueue[]): void {
    this.#led.get(groupId)?.know(queues);
  }

  /** Undefined: it is gone. */
  async readRecord({ group, offset }: DeadLetterRef): Promise<DecodedRecord | undefined> {
    const topic = this.#parts.host.catalog.topicOfGroup(group);
    if (topic === undefined) return undefined;
    const { partition } = topic.partitions.find(({ groupId }) => groupId === group)!;
    const request = { topic: { id: topic.id }, partition, start: { kind: 'offset', offset }, bytesMax: 1 } as const;
    try {
      const { batches } = await this.#parts.fetch.read({ ...request, waitMs: 0, level: 'linearizable' }, this.#caller);
      return batches.flatMap((batch) => recordsOf(batch)?.get(offset) ?? [])[0];
    } catch (error) {
      if (LogError.is(error) && (error.code === 'TRIMMED' || error.code === 'OUT_OF_RANGE')) return undefined;
      throw error;
    }
  }

  /** The next dead letters of a partition of jobs, from a partition of dead letters. */
  async lettersOf(groupId: number, letters: CallTypes['letters']): Promise<AnswerOf<'letters'>> {
    const deadlineMs = this.#parts.env.clock.monotonicMs() + REQUEST_MS;
    return (await this.#requests.send(groupId, 'letters', { groupId, letters }, deadlineMs)).head;
  }

  async decide(topic: CatalogTopic, { queue, drop = false }: FieldsOf<'resolveDeadLetters'>): Promise<number> {
    const deadlineMs = this.#parts.env.clock.monotonicMs() + REQUEST_MS;
    const decide = { queue, isDropped: drop };
    const answers = topic.partitions.map(async ({ groupId }) => {
      return (await this.#requests.send(groupId, 'relay', { groupId, decide }, deadlineMs)).head.records;
    });
    return (await Promise.all(answers)).reduce((sum, records) => sum + records, 0);
  }
}
