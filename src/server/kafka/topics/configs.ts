/** Describes and changes the settings of topics and nodes under Kafka's names. */
import { mapBounded } from '../../../base/map-bounded.ts';
import { SETTINGS } from '../../../protocol/kafka-settings.ts';
import { type Call, checked, distinct, type Handlers } from '../call.ts';
import { attempt, type ErrorMapping, Refusal, TOPIC_ERRORS } from '../wire/errors.ts';
import { type ChangeMode, changeSettings, isRemoval, type SettingChange } from './change-settings.ts';
import { expectTopic, validName } from './find-topic.ts';
import { defaultFactor } from './replication-factor.ts';
import { type DescribedSetting, describeSettings, invalidConfig, SOURCES } from './settings.ts';

const RESOURCES = { topic: 2, broker: 4 } as const;
const CHANGE_ERRORS: ErrorMapping = { ...TOPIC_ERRORS, INVALID: 'INVALID_CONFIG' };

interface Resource {
  readonly resourceType: number;
  readonly resourceName: string;
}

interface ChangedResource extends Resource {
  readonly configs: readonly SettingChange[];
}

export const CONFIG_HANDLERS: Handlers<'DescribeConfigs' | 'AlterConfigs' | 'IncrementalAlterConfigs'> = checked({
  async DescribeConfigs({ resources }, call) {
    const unique = distinct(resources, (resource) => JSON.stringify(resource));
    const results = await mapBounded(unique, async ({ configurationKeys: keys, ...resource }) => {
      const result = await attempt(TOPIC_ERRORS, async () => {
        const wanted = (await describe(resource, call)).filter(({ name }) => !keys?.length || keys.includes(name));
        const configs = wanted.map((setting) => ({
          ...setting,
          configType: SETTINGS.get(setting.name)?.type.code,
          documentation: null,
          // Version 0 has this flag in place of the source (KIP-226).
          isDefault: setting.configSource === SOURCES.default,
        }));
        return { configs };
      });
      return { ...resource, ...result };
    });
    return { results };
  },

  AlterConfigs({ resources, validateOnly }, call) {
    return alter(resources, { replaces: true, isDryRun: validateOnly }, call);
  },

  IncrementalAlterConfigs({ resources, validateOnly }, call) {
    return alter(resources, { replaces: false, isDryRun: validateOnly }, call);
  },
});

async function describe({ resourceType, resourceName }: Resource, call: Call): Promise<readonly DescribedSetting[]> {
  const { api, options } = call;
  if (resourceType === RESOURCES.topic) {
    return describeSettings(await expectTopic(api, { name: validName(resourceName) }), call);
  }
  if (resourceType !== RESOURCES.broker) throw new Refusal('INVALID_REQUEST', 'Only topics and brokers have settings.');
  const settings = {
    'auto.create.topics.enable': options.createTopics,
    'delete.topic.enable': true,
    'message.max.bytes': options.recordBytesMax,
    'num.partitions': options.partitions,
    'log.retention.ms': options.retentionMs ?? -1,
    'default.replication.factor': defaultFactor(api),
  };
  return Object.entries(settings).map(([name, value]): DescribedSetting => {
    return { name, value: String(value), configSource: SOURCES.node, readOnly: true };
  });
}

async function alter(resources: readonly ChangedResource[], mode: ChangeMode, call: Call) {
  const responses = await mapBounded(resources, async ({ configs, ...resource }) => {
    const result = await attempt(CHANGE_ERRORS, async () => {
      // A broker has no dynamic setting to remove. `kafka-reassign-partitions --verify` always removes the throttles.
      if (resource.resourceType === RESOURCES.broker && configs.every(isRemoval)) return undefined;
      if (resource.resourceType !== RESOURCES.topic) throw invalidConfig('Only the settings of topics can be changed.');
      return await changeSettings(resource.resourceName, configs, mode, call);
    });
    return { ...resource, ...result };
  });
  return { responses };
}
