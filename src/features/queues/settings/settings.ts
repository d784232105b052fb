/** Reads the settings of a work queue from a request, validates them, and compares them with the current ones. */
import { type CatalogQueue, type CatalogTopic, mirrorOf } from '../../../machines/index.ts';
import {
  BACKOFF_MS_DEFAULT,
  type ChangeableQueueSetting,
  DELIVERIES_DEFAULT,
  deadLettersOf,
  type FieldsOf,
  LEASE_MS_DEFAULT,
  LogError,
  QUEUE_SETTINGS,
  type QueueSettingName,
  type QueueSettings,
  queueSettingNames,
  SESSION_MS_MAX,
  SESSION_MS_MIN,
} from '../../../protocol/index.ts';

/** The limit of `maxCrashes`. It must stay below CRASHES_MAX, at which a job's count stops. */
const MAX_CRASHES_MAX = 10_000;

/**
 * The settings in a request. An absent one is unchanged. An undefined one (null over HTTP) removes a limit. This type
 * compiles only if both operations have a field for each setting.
 */
type GivenSettings =
  Pick<FieldsOf<'createQueue'>, QueueSettingName> | Pick<FieldsOf<'setQueue'>, ChangeableQueueSetting>;

/** The settings of a new queue, with defaults. @throws LogError INVALID */
export function newSettings(fields: FieldsOf<'createQueue'>): QueueSettings {
  const { topic, queue: name } = fields;
  const delivery = { holdMs: LEASE_MS_DEFAULT, maxDeliveries: DELIVERIES_DEFAULT, backoffMs: BACKOFF_MS_DEFAULT };
  const defaults = { name, from: 'earliest', ...delivery, deadLetters: deadLettersOf(topic, undefined) } as const;
  return changedSettings(defaults, fields);
}

/** @throws LogError INVALID */
export function changedSettings<Settings extends QueueSettings>(before: Settings, fields: GivenSettings): Settings {
  // One delivery means one start, unless the same request allows crashes.
  const once = fields.maxDeliveries === 1 && { maxCrashes: undefined };
  const settings = { ...before, ...once, ...givenIn(fields) };
  const { from, holdMs, order, share, jitterPercent = 0, retries = 'step', maxCrashes = 1 } = settings;
  if (jitterPercent > 100) throw new LogError('INVALID', `jitterPercent is from 0 to 100, not ${jitterPercent}.`);
  if (!isByKey(order) || !isByKey(share)) throw new LogError('INVALID', "order and share are 'key' or 'none'.");
  if (retries !== 'step') throw new LogError('INVALID', "retries is 'job' or 'step'.");
  if (maxCrashes > MAX_CRASHES_MAX) {
    throw new LogError('INVALID', `maxCrashes is from 1 to ${MAX_CRASHES_MAX}, not ${maxCrashes}.`);
  }
  if (from !== 'earliest' && from !== 'latest') throw new LogError('INVALID', "from is 'earliest' or 'latest'.");
  if (holdMs < SESSION_MS_MIN || holdMs > SESSION_MS_MAX) {
    throw new LogError('INVALID', `holdMs is from ${SESSION_MS_MIN} to ${SESSION_MS_MAX}, not ${holdMs}.`);
  }
  return settings;
}

/** Describes each given setting that differs from the queue's, with both values. */
export function differencesOf(queue: QueueSettings, fields: GivenSettings): readonly string[] {
  return Object.entries(givenIn(fields)).flatMap(([name, given]) => {
    const [is, wanted] = [queue[name as keyof QueueSettings], given].map((value) => JSON.stringify(value) ?? 'none');
    // The caller may have no permission to know the dead-letter topic.
    const shown = name === 'deadLetters' && queue.deadLetters !== false ? 'another topic' : is;
    return is === wanted ? [] : [`${name} is ${shown}, not ${wanted}`];
  });
}

export function queueIn(topic: CatalogTopic | undefined, name: string): CatalogQueue | undefined {
  return topic?.queues?.find((queue) => queue.name === name);
}

/** @throws LogError QUEUE_NOT_FOUND */
export function expectQueue(topic: CatalogTopic, name: string): CatalogQueue {
  const queue = queueIn(topic, name);
  if (queue !== undefined) return queue;
  throw new LogError('QUEUE_NOT_FOUND', `Topic "${topic.name}" has no queue "${name}".`, {
    details: { topic: topic.name },
  });
}

export function settingsOf(queue: CatalogQueue): QueueSettings {
  const { partitions: _partitions, firstOffsets: _first, expirySetAtMs: _setAtMs, ...rest } = queue;
  const { originalPartitions: _original, ...settings } = rest;
  return settings;
}

function givenIn(fields: GivenSettings): Partial<QueueSettings> {
  const given = queueSettingNames()
    .filter((name) => name in fields)
    .map((name) => {
      const value = (fields as Partial<Record<string, unknown>>)[name];
      return [name, value === QUEUE_SETTINGS[name].off ? undefined : value];
    });
  return Object.fromEntries(given);
}

function isByKey(value: string | undefined): value is 'key' | undefined {
  return value === undefined || value === 'key';
}

/** Whether the queue may get its state from a source. An import would keep a deferred job that the source dropped. */
export function mayImport(topic: CatalogTopic | undefined, queue: CatalogQueue | undefined): boolean {
  return (queue?.paused === true && queue.originalPartitions !== undefined) || (topic && mirrorOf(topic)) !== undefined;
}
