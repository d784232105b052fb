/** The settings of topics and nodes under Kafka's names. */
import type { BrokerApi } from '../../../api/index.ts';
import { mapBounded } from '../../../base/map-bounded.ts';
import { type FieldsOf, shown, TOMBSTONE_RETENTION_MS_DEFAULT, type TopicInfo } from '../../../protocol/index.ts';
import { type Call, checked, type Handlers } from '../call.ts';
import { attempt, Refusal, type Status, TOPIC_ERRORS } from '../wire/errors.ts';
import { expectRight, expectTopic, validName } from './find-topic.ts';
import { isMember } from './metadata.ts';

const RESOURCES = { topic: 2, broker: 4 } as const;
const SOURCES = { topic: 1, node: 4, default: 5 } as const;
const OPERATIONS = { set: 0, delete: 1 } as const;
const DEFAULTS: ReadonlyMap<string, string> = new Map([
  ['cleanup.policy', 'delete'],
  ['retention.ms', '-1'],
  ['retention.bytes', '-1'],
  ['delete.retention.ms', String(TOMBSTONE_RETENTION_MS_DEFAULT)],
  ['message.timestamp.type', 'CreateTime'],
]);
const LIMITS = ['retention.ms', 'retention.bytes'];
/** The families of Kafka's other topic settings. Frameworks pass them when they create a topic. */
const TUNING =
  /^(compression|file|flush|follower|index|leader|local|max|message|min|preallocate|remote|segment|unclean)\b/;

interface Setting {
  readonly name: string;
  /** Null stands for the default. */
  readonly value: string | null;
}

interface Resource {
  readonly resourceType: number;
  readonly resourceName: string;
}

interface DescribedSetting extends Setting {
  readonly configSource: number;
  readonly readOnly?: boolean;
}

export function ignoredIn(settings: readonly Setting[]): readonly string[] {
  return settings.filter(({ name }) => !DEFAULTS.has(name)).map(({ name }) => shown(name));
}

/** Converts settings, of which the last with each name counts. As in Kafka, `compact` alone turns retention off. */
export function policiesOf(settings: readonly Setting[]): Pick<FieldsOf<'createTopic'>, 'retention' | 'compaction'> {
  const unknown = settings.find(({ name }) => !DEFAULTS.has(name) && !TUNING.test(name));
  if (unknown !== undefined) throw invalid(`There is no topic setting ${shown(unknown.name)}.`);
  const given = new Map(settings.map(({ name, value }) => [name, value]));
  const textOf = (name: string): string => (given.get(name) ?? DEFAULTS.get(name)!).trim();
  const limitOf = (name: string): number | undefined => {
    if (!/^(-1|\d+)$/.test(textOf(name))) throw invalid(`${name} must be a whole number, or -1 for no limit.`);
    const value = Number(textOf(name));
    return value < 0 || value > Number.MAX_SAFE_INTEGER ? undefined : Math.max(1, value);
  };
  const policies = textOf('cleanup.policy')
    .split(',')
    .map((policy) => policy.trim());
  if (policies.some((policy) => policy !== 'delete' && policy !== 'compact')) {
    throw invalid('cleanup.policy must be delete, compact or both.');
  }
  if (textOf('message.timestamp.type') !== 'CreateTime') throw invalid('message.timestamp.type must be CreateTime.');
  const retention = { maxAgeMs: limitOf('retention.ms'), maxBytes: limitOf('retention.bytes'), maxRecords: undefined };
  const tombstoneRetentionMs = limitOf('delete.retention.ms') ?? Number.MAX_SAFE_INTEGER;
  return {
    ...(policies.includes('delete') && { retention }),
    ...(policies.includes('compact') && { compaction: { tombstoneRetentionMs } }),
  };
}

export function isOnlyCompacted({ retention, compaction }: TopicInfo): boolean {
  return compaction !== undefined && (retention.maxAgeMs ?? retention.maxBytes ?? retention.maxRecords) === undefined;
}

export function configsOf(topic: TopicInfo): readonly DescribedSetting[] {
  const { retention, compaction } = topic;
  const own: Readonly<Record<string, string | number | undefined>> = {
    'cleanup.policy': compaction && (isOnlyCompacted(topic) ? 'compact' : 'compact,delete'),
    'retention.ms': retention.maxAgeMs,
    'retention.bytes': retention.maxBytes,
    'delete.retention.ms': compaction?.tombstoneRetentionMs,
  };
  return Array.from(DEFAULTS, ([name, fallback]): DescribedSetting => {
    const value = String(own[name] ?? fallback);
    return { name, value, configSource: value === fallback ? SOURCES.default : SOURCES.topic };
  });
}

export const CONFIG_HANDLERS: Handlers<'DescribeConfigs' | 'AlterConfigs' | 'IncrementalAlterConfigs'> = checked({
  async DescribeConfigs({ resources }, call) {
    const results = await mapBounded(resources, async ({ configurationKeys: keys, ...resource }) => {
      const result = await attempt(TOPIC_ERRORS, async () => {
        const wanted = (await describe(resource, call)).filter(({ name }) => !keys?.length || keys.includes(name));
        // Version 0 has this flag in place of the source (KIP-226).
        return { configs: wanted.map((each) => ({ ...each, isDefault: each.configSource === SOURCES.default })) };
      });
      return { ...resource, ...result };
    });
    return { results };
  },

  /** This API replaces the settings, so it removes the limits that it does not name. */
  async AlterConfigs({ resources, validateOnly }, { api }) {
    const unlimited = LIMITS.map((name) => ({ name, value: null }));
    const responses = await mapBounded(resources, ({ configs, ...resource }) =>
      alter(api, resource, [...unlimited, ...configs], validateOnly),
    );
    return { responses };
  },

  async IncrementalAlterConfigs({ resources, validateOnly }, { api }) {
    const responses = await mapBounded(resources, ({ configs, ...resource }) =>
      alter(api, resource, configs, validateOnly),
    );
    return { responses };
  },
});

async function describe(resource: Resource, { api, options }: Call): Promise<readonly DescribedSetting[]> {
  const { resourceType, resourceName } = resource;
  if (resourceType === RESOURCES.topic) return configsOf(await expectTopic(api, { name: validName(resourceName) }));
  if (resourceType !== RESOURCES.broker) throw new Refusal('INVALID_REQUEST', 'Only topics and brokers have settings.');
  const settings = {
    'auto.create.topics.enable': options.createTopics,
    'delete.topic.enable': true,
    'message.max.bytes': options.batchBytesMax,
    'num.partitions': 1,
    'default.replication.factor': Math.min(3, api.cluster().nodes.filter(isMember).length),
  };
  return Object.entries(settings).map(([name, value]): DescribedSetting => {
    return { name, value: String(value), configSource: SOURCES.node, readOnly: true };
  });
}

async function alter(
  api: BrokerApi,
  resource: Resource,
  changes: readonly (Setting & { readonly configOperation?: number })[],
  isDryRun: boolean,
): Promise<Resource & Status> {
  const result = await attempt(TOPIC_ERRORS, async () => {
    if (resource.resourceType !== RESOURCES.topic) throw invalid('Only the settings of topics can be changed.');
    const topic = await expectTopic(api, { name: resource.resourceName });
    const settings = changes.map(({ name, value, configOperation: operation = OPERATIONS.set }) => {
      if (!DEFAULTS.has(name)) throw invalid(`logdrive has no topic setting ${shown(name)}.`);
      if (operation !== OPERATIONS.set && operation !== OPERATIONS.delete) throw invalid(`Set ${name} as a whole.`);
      return { name, value: operation === OPERATIONS.set ? value : null };
    });
    const { retention, compaction } = policiesOf([...configsOf(topic), ...settings]);
    if (compaction?.tombstoneRetentionMs !== topic.compaction?.tombstoneRetentionMs) {
      throw invalid('Compaction and delete.retention.ms can be set only when a topic is created.');
    }
    if (
      retention === undefined &&
      settings.some(({ name, value }) => LIMITS.includes(name) && (value ?? '-1') !== '-1')
    ) {
      throw invalid('Retention has no effect with cleanup.policy=compact. Set cleanup.policy=compact,delete as well.');
    }
    if (isDryRun) return void expectRight(api, 'manage', topic.name);
    const { maxAgeMs, maxBytes } = retention ?? {};
    const maxRecords = retention && topic.retention.maxRecords;
    return await api.run('setRetention', { ...topic.retention, topic: topic.name, maxAgeMs, maxBytes, maxRecords });
  });
  return { ...resource, ...result };
}

function invalid(message: string): Refusal {
  return new Refusal('INVALID_CONFIG', message);
}
