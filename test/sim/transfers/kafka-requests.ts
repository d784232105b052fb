/**
 * Sends a request until it has a final response. It also plays the network: it loses responses,
 * and holds requests back on abandoned connections, so that they arrive during later transactions.
 */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';
import type { KafkaClient } from '../kafka/kafka-client.ts';
import { must, RETRIABLE } from '../kafka/kafka-oracle.ts';
import type { Bank } from './bank.ts';

/** The node that serves some requests. */
export interface Route {
  find(): Promise<string | undefined>;
  node?: string | undefined;
}

const DELAY_CHANCES: Partial<Record<ApiName, number>> = {
  EndTxn: 0.3,
  InitProducerId: 0.03,
  AddPartitionsToTxn: 0.05,
  AddOffsetsToTxn: 0.05,
  TxnOffsetCommit: 0.05,
  Produce: 0.03,
};
/** How long a coordinator may keep a request waiting. */
const WAITS_MS: Partial<Record<ApiName, number>> = { JoinGroup: 4_000, SyncGroup: 4_000 };

export class KafkaRequests {
  readonly client: KafkaClient;
  readonly #bank: Bank;
  readonly #delayed: (() => void)[] = [];

  constructor(client: KafkaClient, bank: Bank) {
    this.#bank = bank;
    this.client = client;
  }

  /**
   * @param finalCodes The errors that the caller handles.
   * @returns the part of the response that has the `errorCode`, and `isRepeated`.
   */
  async insist(route: Route, name: ApiName, body: object, finalCodes: readonly number[] = []): Promise<Message> {
    for (let isRepeated = false; ; isRepeated = true) {
      while (route.node === undefined) route.node = await route.find();
      const result = resultIn(name, await this.#send(route.node, name, body));
      const { errorCode } = result;
      if (errorCode === CODES.NONE || finalCodes.includes(errorCode)) return { ...result, isRepeated };
      const isRetriable = errorCode === CODES.CONCURRENT_TRANSACTIONS || RETRIABLE.includes(errorCode);
      must(isRetriable, `${name} failed with the final error ${errorCode}`);
      route.node = undefined;
    }
  }

  async #send(node: string, name: ApiName, body: object): Promise<Message> {
    const { client } = this;
    if (client.it.random.chance(0.2)) this.#delayed.shift()?.();
    if (this.#bank.strikes(client.it, DELAY_CHANCES[name] ?? 0)) {
      const deliver = await client.holdBack(node, name, body);
      if (deliver !== undefined) this.#delayed.push(deliver);
      return undefined;
    }
    const response = await client.ask(node, name, body, WAITS_MS[name]);
    if (!(name in DELAY_CHANCES) || !this.#bank.strikes(client.it, 0.03)) return response;
    client.wireTo(node).close();
    return undefined;
  }
}

/** The status of a response. All partitions of a request in a transaction share theirs. */
export function resultIn(name: ApiName, response: Message): Message {
  if (response === undefined) return { errorCode: CODES.REQUEST_TIMED_OUT };
  if (name === 'Produce') return response.responses[0].partitionResponses[0];
  if (name === 'TxnOffsetCommit') return response.topics[0].partitions[0];
  if (name !== 'AddPartitionsToTxn') return response;
  return { errorCode: response.resultsByTopicV3AndBelow[0].resultsByPartition[0].partitionErrorCode };
}
