/**
 * Sends a request until it has a final response, or its client gives up. It also plays the network: it loses responses,
 * and holds requests back on abandoned connections. Such a request can arrive at any later time, also after the end of
 * its process.
 */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';
import type { SimClient } from '../clients/client-world.ts';
import { KafkaClient } from '../kafka/kafka-client.ts';
import { must, RETRIABLE } from '../kafka/kafka-oracle.ts';
import type { Bank } from './bank.ts';
import type { ClientTraits } from './kafka-clients.ts';

export type Scheme = 'kafka' | 'kafka-shared';

/** The node that serves some requests. */
export interface Route {
  find(): Promise<string | undefined>;
  node?: string | undefined;
}

/** Sends an abandoned request on a new connection of this client, as a proxy does that has buffered it. */
export type Stray = (proxy: SimClient) => Promise<unknown>;

/** The result of a request whose client no longer waits. */
export const GIVEN_UP = -2;

const DELAY_CHANCES: Partial<Record<ApiName, number>> = {
  EndTxn: 0.3,
  InitProducerId: 0.03,
  AddPartitionsToTxn: 0.05,
  AddOffsetsToTxn: 0.05,
  TxnOffsetCommit: 0.15,
  Produce: 0.08,
};
/** Few transactions have no records, and the delayed EndTxn of such a transaction can meet the next one still open. */
const IDLE_END_DELAY_CHANCE = 0.8;
/** A stuck request does most harm if it arrives between the records and the offsets of a transaction. */
const ARRIVAL_CHANCES: Partial<Record<ApiName, number>> = { AddOffsetsToTxn: 0.5, TxnOffsetCommit: 0.5 };
/** How long a coordinator may keep a request waiting. */
const WAITS_MS: Partial<Record<ApiName, number>> = { JoinGroup: 4_000, SyncGroup: 4_000 };

export interface KafkaRequestsParts {
  readonly it: SimClient;
  readonly bank: Bank;
  readonly scheme: Scheme;
  readonly strays: Stray[];
  /** Whether the nodes have `kafka.afterAbort=continue`. */
  readonly mayContinue: boolean;
}

export class KafkaRequests {
  readonly client: KafkaClient;
  readonly #parts: KafkaRequestsParts;
  readonly #traits: ClientTraits;
  /** The requests that are stuck in this process's own connections. */
  readonly #stuck: (() => void)[] = [];
  /** What the present transaction has sent so far. */
  #sent: 'records' | 'nothing' | 'offsets alone' = 'nothing';

  constructor(parts: KafkaRequestsParts, traits: ClientTraits) {
    this.#parts = parts;
    this.#traits = traits;
    this.client = new KafkaClient(parts.it, parts.scheme, traits.versions, traits.software);
  }

  /**
   * @param finalCodes The errors that the caller handles. With GIVEN_UP, the client may run out of retries.
   * @returns the part of the response that has the `errorCode`. With `wasRetried`, an earlier copy may still arrive.
   */
  async insist(route: Route, name: ApiName, body: object, finalCodes: readonly number[] = []): Promise<Message> {
    const { it, bank } = this.#parts;
    for (let wasRetried = false; ; wasRetried = true) {
      while (route.node === undefined) route.node = await route.find();
      const result = resultIn(name, await this.#send(route.node, name, body));
      const { errorCode } = result;
      if (errorCode === CODES.NONE || finalCodes.includes(errorCode)) return { ...result, wasRetried };
      const isRetriable = errorCode === CODES.CONCURRENT_TRANSACTIONS || RETRIABLE.includes(errorCode);
      must(isRetriable, `${name} failed with the final error ${errorCode}: ${result.errorMessage ?? 'no message'}`);
      route.node = undefined;
      if (finalCodes.includes(GIVEN_UP) && bank.strikes(it, 0.3)) return { errorCode: GIVEN_UP, wasRetried: true };
    }
  }

  async #send(node: string, name: ApiName, body: object): Promise<Message> {
    const { client } = this;
    const { it, bank } = this.#parts;
    if (this.#stuck.length > 0 && it.random.chance(ARRIVAL_CHANCES[name] ?? 0.12)) takeAny(it, this.#stuck)();
    const isIdleEnd = name === 'EndTxn' && this.#sent === 'offsets alone';
    if (name === 'EndTxn') this.#sent = 'nothing';
    else if (name === 'Produce') this.#sent = 'records';
    else if (name === 'TxnOffsetCommit' && this.#sent === 'nothing') this.#sent = 'offsets alone';
    const delayChance = isIdleEnd ? IDLE_END_DELAY_CHANCE : (DELAY_CHANCES[name] ?? 0);
    if (bank.strikes(it, delayChance)) return await this.#abandon(node, name, body);
    const response = await client.ask(node, name, body, WAITS_MS[name]);
    if (!(name in DELAY_CHANCES) || !bank.strikes(it, 0.03)) return response;
    client.wireTo(node).close();
    return undefined;
  }

  async #abandon(node: string, name: ApiName, body: object): Promise<undefined> {
    const { it, scheme, strays } = this.#parts;
    const deliver = this.client.holdBack(node, name, body);
    if (it.random.chance(0.7)) {
      this.#stuck.push(() => {
        it.count(`${name} delayed on ${scheme}`);
        deliver();
      });
      return;
    }
    strays.push(async (proxy) => {
      const client = new KafkaClient(proxy, scheme, this.#traits.versions, this.#traits.software);
      proxy.count(`${name} delayed by a proxy`);
      await client.ask(proxy.random.pick([...proxy.world.cluster.nodes.keys(), node]), name, body);
      client.close();
    });
  }
}

/** Delivers the strays in any order. It ends when all have arrived, and the pipelines abandon no further request. */
export async function deliverStrays(proxy: SimClient, bank: Bank, strays: Stray[]): Promise<void> {
  const sent: Promise<unknown>[] = [];
  while (!bank.isCalm || strays.length > 0) {
    await proxy.sleep(proxy.random.below(bank.isCalm ? 50 : 400));
    if (strays.length > 0) sent.push(takeAny(proxy, strays)(proxy));
  }
  await Promise.all(sent);
}

function takeAny<T>({ random }: SimClient, items: T[]): T {
  return items.splice(random.below(items.length), 1)[0]!;
}

/** The status of a response. All partitions of a request in a transaction share theirs. */
export function resultIn(name: ApiName, response: Message): Message {
  if (response === undefined) return { errorCode: CODES.REQUEST_TIMED_OUT };
  if (name === 'Produce') return response.responses[0].partitionResponses[0];
  if (name === 'TxnOffsetCommit') return response.topics[0].partitions[0];
  if (name !== 'AddPartitionsToTxn') return response;
  return { errorCode: response.resultsByTopicV3AndBelow[0].resultsByPartition[0].partitionErrorCode };
}
