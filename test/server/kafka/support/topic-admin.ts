/** The requests with which tools manage one topic. */
import type { ApiName, Message } from './wire.ts';

export type Texts = Readonly<Record<string, string | null>>;

interface Asker {
  ask(name: ApiName, body: object): Promise<Message>;
}

const TOPIC_RESOURCE = 2;
const TOPIC_SOURCE = 1;

export function resourcesOf(resourceName: string, settings: Texts = {}, operation = 0): Message[] {
  const configs = Object.entries(settings).map(([name, value]) => {
    return { name, value, configOperation: value === null ? 1 : operation };
  });
  return [{ resourceType: TOPIC_RESOURCE, resourceName, configs, configurationKeys: null }];
}

function textsIn(configs: readonly Message[]): Texts {
  return Object.fromEntries(configs.map(({ name, value }) => [name, value]));
}

export class TopicAdmin {
  readonly #wire: Asker;
  readonly #name: string;

  constructor(wire: Asker, name = 't') {
    this.#wire = wire;
    this.#name = name;
  }

  async create(settings: Texts = {}, counts: object = {}): Promise<Message> {
    const [{ configs }] = resourcesOf(this.#name, settings);
    const topics = [{ name: this.#name, numPartitions: -1, replicationFactor: -1, configs, ...counts }];
    return (await this.#wire.ask('CreateTopics', { topics })).topics[0];
  }

  /** Null removes a setting. @returns the error code. */
  async alter(settings: Texts, more: { operation?: number; validateOnly?: boolean } = {}): Promise<number> {
    const resources = resourcesOf(this.#name, settings, more.operation);
    return (await this.#wire.ask('IncrementalAlterConfigs', { resources, ...more })).responses[0].errorCode;
  }

  async replace(settings: Texts): Promise<number> {
    const resources = resourcesOf(this.#name, settings);
    return (await this.#wire.ask('AlterConfigs', { resources })).responses[0].errorCode;
  }

  async all(): Promise<Texts> {
    return textsIn(await this.#describe());
  }

  /** The settings that tools compare with their files. */
  async own(): Promise<Texts> {
    return textsIn((await this.#describe()).filter(({ configSource }) => configSource === TOPIC_SOURCE));
  }

  async partitions(): Promise<Message[]> {
    return (await this.#wire.ask('Metadata', { topics: [{ name: this.#name }] })).topics[0].partitions;
  }

  async grow(count: number, assignment?: readonly (readonly number[])[]): Promise<number> {
    const assignments = assignment?.map((brokerIds) => ({ brokerIds })) ?? null;
    const topics = [{ name: this.#name, count, assignments }];
    return (await this.#wire.ask('CreatePartitions', { topics })).results[0].errorCode;
  }

  async reassign(assignment: readonly (readonly number[] | null)[], more: object = {}): Promise<number> {
    const partitions = assignment.map((replicas, partitionIndex) => ({ partitionIndex, replicas }));
    const request = { topics: [{ name: this.#name, partitions }], allowReplicationFactorChange: true, ...more };
    return (await this.#wire.ask('AlterPartitionReassignments', request)).responses[0].partitions[0].errorCode;
  }

  async #describe(): Promise<Message[]> {
    return (await this.#wire.ask('DescribeConfigs', { resources: resourcesOf(this.#name) })).results[0].configs;
  }
}
