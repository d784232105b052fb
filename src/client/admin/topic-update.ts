/**
 * Applies a spec to an existing topic. Processes with different specs may do this at once. Unless retention may be
 * lowered, every change only increases a value, so their order does not matter. The last limits of the archive win,
 * because they delete no record.
 */
import { amountKept, LogError, RETENTION_NAMES, shown, type TopicInfo } from '../../protocol/index.ts';
import { checkOptions } from '../connection/options.ts';
import type { RequestOptions, Requests } from '../connection/requests.ts';
import { differencesOf, type RetentionSpec, type TopicSpec } from './topic-spec.ts';

/** The settings of compaction that keep more records when they are higher. */
const COMPACTION_PERIODS = ['tombstoneRetentionMs', 'minLagMs'] as const;

/** The irreversible changes that ensureTopic() may make. */
export interface TopicUpdate {
  /** Allows lower retention limits, which delete records. Default: false. */
  readonly lowerRetention?: boolean;
  /** Allows more partitions, which moves keys to other partitions. Default: false. */
  readonly addPartitions?: boolean;
}

/** Checks the option `update`. Returns undefined if it is off. @throws LogError INVALID */
export function topicUpdateOf(update: boolean | TopicUpdate): TopicUpdate | undefined {
  if (typeof update === 'boolean') return update ? {} : undefined;
  checkOptions('update', update, { lowerRetention: true, addPartitions: true });
  for (const [name, flag = false] of Object.entries(update)) {
    if (typeof flag !== 'boolean') throw new LogError('INVALID', `${name} is true or false, not ${shown(flag)}.`);
  }
  return update;
}

/** Whether the spec says how long records must stay. */
export function asksToKeep({ retention, compaction }: TopicSpec): boolean {
  return retention !== undefined || COMPACTION_PERIODS.some((name) => compaction?.[name] !== undefined);
}

export class TopicUpdater {
  readonly #requests: Requests;
  readonly #spec: TopicSpec;
  readonly #options: RequestOptions;
  /** Whether a change has taken effect, even if a later one has failed. */
  hasChanged = false;

  constructor(requests: Requests, spec: TopicSpec, options: RequestOptions) {
    this.#requests = requests;
    this.#spec = spec;
    this.#options = options;
  }

  /** Makes only the changes without which the topic would delete records that the spec keeps. */
  async raiseRetention(): Promise<TopicInfo> {
    const before = await this.#describe();
    this.#expectCompactionKeeps(before);
    await this.#applyRetention(before, false);
    return this.hasChanged ? await this.#describe() : before;
  }

  /** @returns the topic after the changes. */
  async apply({ lowerRetention = false, addPartitions = false }: TopicUpdate): Promise<TopicInfo> {
    const { name: topic, partitions = 0, replicas = 0, streams } = this.#spec;
    const before = await this.#describe();
    this.#expectCompactionKeeps(before);
    // Partitions come first, because streams fix their number.
    await this.#growUnless(
      before,
      (info) => !addPartitions || info.partitions.length >= partitions,
      () => this.#requests.run('setPartitions', { topic: before.name, partitions }, this.#options),
    );
    await this.#growUnless(
      before,
      (info) => info.partitions.some((partition) => partition.replicas.length >= replicas),
      () => this.#requests.run('setReplicas', { topic, replicas }, this.#options),
    );
    if (streams === true && before.streams !== true) {
      await this.#requests.run('enableStreams', { topic }, this.#options);
      this.hasChanged = true;
    }
    await this.#applyRetention(before, lowerRetention);
    await this.#applyArchive(before);
    return this.hasChanged ? await this.#describe() : before;
  }

  async #growUnless(
    before: TopicInfo,
    isEnough: (topic: TopicInfo) => boolean,
    grow: () => Promise<unknown>,
  ): Promise<void> {
    if (isEnough(before)) return;
    try {
      await grow();
    } catch (error) {
      // Another process may have asked for more meanwhile.
      if (!LogError.is(error) || error.code !== 'INVALID' || !isEnough(await this.#describe())) throw error;
    }
    this.hasChanged = true;
  }

  async #applyRetention({ retention: current, mirror }: TopicInfo, mayLower: boolean): Promise<void> {
    const { name: topic, retention } = this.#spec;
    if (retention === undefined) return;
    // Only a literal {} lifts every limit. An undefined limit may come from a variable that is not set.
    const isForever = Object.keys(retention).length === 0;
    const wanted = isForever
      ? RETENTION_NAMES.map((name) => [name, Number.POSITIVE_INFINITY] as const)
      : Object.entries(retention);
    const changes = wanted.filter(([name, asked]) => {
      if (asked === undefined || asked === null) return false;
      const [before, after] = [amountKept(current[name as keyof RetentionSpec]), amountKept(asked)];
      return mayLower ? after !== before : after > before;
    });
    if (changes.length === 0) return;
    if (mirror !== undefined && mirror.isPromoted !== true) {
      const what = `Topic "${topic}" has another retention than this call asks for, and is a copy of ${mirror.source}`;
      const remedies = 'A copy follows its source, so change the retention there, or pass the stored retention';
      throw new LogError('TOPIC_EXISTS', `${what}. ${remedies}.`, { details: { topic } });
    }
    const flag = mayLower ? 'keepOmitted' : 'raiseOnly';
    const fields = isForever ? { topic } : { topic, [flag]: true, ...Object.fromEntries(changes) };
    try {
      await this.#requests.run('setRetention', fields, this.#options);
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'FORBIDDEN') throw error;
      const stored = changes.map(([name]) => `${name} is ${current[name as keyof RetentionSpec] ?? 'not set'}`);
      const what = `Topic "${topic}" has another retention than this call asks for (${stored.join(', ')})`;
      const remedies = `Have a user with \`manage\` run \`logdrive topic set ${topic}\`, or pass the stored retention`;
      const { outcome, details } = error;
      throw new LogError('FORBIDDEN', `${what}. ${remedies}. The change was refused: ${error.message}`, {
        outcome,
        details,
        cause: error,
      });
    }
    this.hasChanged = true;
  }

  /** The catalog can only replace these periods, so a raise from here could undo a higher one of another process. */
  #expectCompactionKeeps({ name: topic, compaction, compactionOptions }: TopicInfo): void {
    if (compaction === undefined) return;
    const stored = {
      tombstoneRetentionMs: compaction.tombstoneRetentionMs,
      minLagMs: compactionOptions?.minLagMs ?? 0,
    };
    for (const name of COMPACTION_PERIODS) {
      const asked = this.#spec.compaction?.[name] ?? 0;
      if (asked <= stored[name]) continue;
      const what = `Topic "${topic}" removes records earlier than this call allows: ${name} is ${stored[name]}, not ${asked}`;
      const remedies = `Call admin.setCompaction('${topic}', { ${name}: ${asked} }) first, or pass the stored value`;
      throw new LogError('TOPIC_EXISTS', `${what}. ${remedies}.`, { details: { topic } });
    }
  }

  /** Keeps what the spec omits, such as an operator's pause. */
  async #applyArchive(current: TopicInfo): Promise<void> {
    const { name, archive } = this.#spec;
    if (!archive || differencesOf({ name, archive }, current).length === 0) return;
    await this.#requests.run('configureTopic', { topic: name, archive }, this.#options);
    this.hasChanged = true;
  }

  #describe(): Promise<TopicInfo> {
    return this.#requests.run('describeTopic', { topic: this.#spec.name, linearizable: true }, this.#options);
  }
}
