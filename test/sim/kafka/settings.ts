/** Tools that add items to one list setting at the same time. No acknowledged item may get lost. */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { resourcesOf } from '../../server/kafka/support/topic-admin.ts';
import type { Message } from '../../server/kafka/support/wire.ts';
import { type KafkaClient, TOPIC } from './kafka-client.ts';
import { must } from './kafka-oracle.ts';

const SETTING = 'leader.replication.throttled.replicas';
const APPEND = 2;
/** The list must stay below the size limit of a topic's settings. */
const ITEMS_MAX = 100;

export class SettingChanges {
  readonly #acknowledged: string[] = [];
  #items = 0;

  /** Sends one change to each node. */
  async run(client: KafkaClient): Promise<void> {
    if (this.#items >= ITEMS_MAX) return;
    await Promise.all(Array.from(client.it.world.cluster.nodes.keys(), (node) => this.#add(client, node)));
  }

  async #add(client: KafkaClient, node: string): Promise<void> {
    const item = `0:${this.#items++}`;
    const expected = [...this.#acknowledged, item];
    const resources = resourcesOf(TOPIC, { [SETTING]: item }, APPEND);
    const wire = client.wireTo(node);
    const changed = await client.ask(node, 'IncrementalAlterConfigs', { resources });
    if (changed?.responses[0].errorCode !== CODES.NONE) return;
    this.#acknowledged.push(item);
    // Only the process that has acknowledged the change is sure to have applied it.
    const described = wire.isClosed ? undefined : await client.ask(node, 'DescribeConfigs', { resources });
    if (described?.results[0].errorCode !== CODES.NONE) return;
    const stored = described.results[0].configs.find(({ name }: Message) => name === SETTING)?.value.split(',') ?? [];
    const lost = expected.filter((each) => !stored.includes(each));
    must(lost.length === 0, `the settings on ${node} lack the acknowledged changes ${lost}`);
  }
}
