/** A logger that adds topic and partition to each line about a log, which otherwise has only its number, `group`. */
import type { LogFields, Logger } from '../base/env.ts';
import type { CatalogTopic } from '../machines/index.ts';

export interface GroupNames {
  topicOfGroup(groupId: number): Pick<CatalogTopic, 'name' | 'partitions'> | undefined;
}

export class TopicLogger implements Logger {
  readonly #logger: Logger;
  readonly #names: () => GroupNames;

  /** @param names Returns the current catalog. */
  constructor(logger: Logger, names: () => GroupNames) {
    this.#logger = logger;
    this.#names = names;
  }

  debug(fields: LogFields, message: string): void {
    this.#logger.debug(this.#named(fields), message);
  }

  info(fields: LogFields, message: string): void {
    this.#logger.info(this.#named(fields), message);
  }

  warn(fields: LogFields, message: string): void {
    this.#logger.warn(this.#named(fields), message);
  }

  error(fields: LogFields, message: string): void {
    this.#logger.error(this.#named(fields), message);
  }

  fatal(fields: LogFields, message: string): void {
    this.#logger.fatal(this.#named(fields), message);
  }

  child(fields: LogFields): Logger {
    return new TopicLogger(this.#logger.child(this.#named(fields)), this.#names);
  }

  /** The catalog's own log, and the logs of deleted topics, have only a number. */
  #named(fields: LogFields): LogFields {
    const { group } = fields;
    const topic = typeof group === 'number' ? this.#names().topicOfGroup(group) : undefined;
    if (topic === undefined) return fields;
    const partition = topic.partitions.find(({ groupId }) => groupId === group)?.partition;
    return { topic: topic.name, partition, ...fields };
  }
}
