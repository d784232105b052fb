/**
 * A size limit that a Kafka client has set counts compressed bytes, and logdrive's own limit counts uncompressed bytes.
 * A change of that number alone would end the Kafka client's declaration, and delete most of a compressed topic. So the
 * same entry declares the new number.
 */
import {
  type CatalogCommand,
  type CatalogTopic,
  type ConfigureCommand,
  configured,
  retentionAfter,
} from '../../machines/index.ts';
import { RETENTION_NAMES } from '../../protocol/index.ts';
import { hasKafkaSizeLimit } from '../../protocol/kafka-settings.ts';

export type SettingsCommand = Extract<CatalogCommand, { readonly kind: 'set-retention' | 'configure-topic' }>;

/** Returns the command that makes the same change and declares it, or undefined if there is nothing to declare. */
export function declaringSizeLimit(topic: CatalogTopic, command: SettingsCommand): ConfigureCommand | undefined {
  if (!hasKafkaSizeLimit(topic)) return undefined;
  const change = command.kind === 'set-retention' ? asConfiguration(topic, command) : command;
  const maxBytes = change.retention?.maxBytes ?? topic.retention.maxBytes;
  if (change.kafka !== undefined || maxBytes === topic.retention.maxBytes) return undefined;
  const { kafka } = configured(topic, change);
  return { ...change, kafka: { ...kafka, settings: { ...kafka?.settings, 'retention.bytes': `${maxBytes}` } } };
}

function asConfiguration(topic: CatalogTopic, command: Exclude<SettingsCommand, ConfigureCommand>): ConfigureCommand {
  const limits = retentionAfter(topic.retention, command);
  const retention = Object.fromEntries(RETENTION_NAMES.map((name) => [name, limits[name] ?? null]));
  return { kind: 'configure-topic', name: topic.name, retention };
}
