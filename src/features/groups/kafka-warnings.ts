/** Logs that a Kafka group will skip or repeat records, because Kafka's protocol cannot tell its consumers. */
import type { Env } from '../../base/env.ts';
import { RepeatFilter } from '../../base/repeat-filter.ts';
import type { KnownTopics } from './known-topics.ts';
import { type Group, type PositionSave, rowOf, rowsOf } from './machine/index.ts';

const EXPIRED = 'Kafka groups expired with their offsets, so a consumer that returns can skip or repeat records';
const REWOUND = 'a commit moved the offset of a Kafka group back, so the group can repeat records';
const DISMISSED = 'members of a Kafka group were removed because a topic was deleted, so they can repeat records';
/** A group's rewinds are logged at most once in this period. */
const REPEAT_MS = 60_000;

export class KafkaGroupWarnings {
  readonly #env: Env;
  readonly #topics: KnownTopics;
  readonly #rewinds = new RepeatFilter(REPEAT_MS);

  constructor(env: Env, topics: KnownTopics) {
    this.#env = env;
    this.#topics = topics;
  }

  /** @param defaultMs The expiry of a group that a Kafka client creates. */
  onExpiry(groups: readonly Group[], defaultMs: number): void {
    const consumerGroups = groups.filter((group) => hasKafkaOffsets(group, defaultMs)).map(({ name }) => name);
    if (consumerGroups.length === 0) return;
    const advice = 'Reset the offsets of a group that you still need, and raise kafka.groupExpiryMs.';
    this.#env.logger.warn({ consumerGroups, advice }, EXPIRED);
  }

  /** To be called before the commit is applied. A late commit cannot be told from a seek or a reset. */
  onCommit(group: Group | undefined, rows: readonly PositionSave[]): void {
    if (group === undefined) return;
    const savedIn = (row: PositionSave): number => rowOf(group, row)?.position?.next ?? 0;
    const row = rows.find((each) => each.next < savedIn(each));
    if (row === undefined || !this.#rewinds.admit(group.name, this.#env.clock.monotonicMs())) return;
    const where = { consumerGroup: group.name, topic: this.#topics.nameOf(row.topicId), partition: row.partition };
    const advice = 'Unless you have asked for that, the commit was late. Check the group for repeated work.';
    this.#env.logger.warn({ ...where, from: savedIn(row), to: row.next, advice }, REWOUND);
  }

  onDismissal(consumerGroup: string, members: number): void {
    const advice = 'Unsubscribe from a topic before you delete it.';
    this.#env.logger.warn({ consumerGroup, members, advice }, DISMISSED);
  }
}

/** The owner of a logdrive group has asked for its expiry. Only classic groups have positions without any grant. */
function hasKafkaOffsets(group: Group, defaultMs: number): boolean {
  const rows = rowsOf(group);
  if (rows.every(({ position }) => position === undefined)) return false;
  return group.expiry?.afterMs === defaultMs || rows.every(({ grant }) => grant === 0);
}
