/**
 * Accounts in a topic whose compaction is turned on and changed while mirrors and backups run. Empty values and records
 * without a key must stay, deletions must be null, and a copy must have the changes from before its recovery point.
 */
import { utf8 } from '../../../../src/client/records/codec.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { listOf, none } from '../../queues/settling.ts';
import type { TopicRules } from '../lineage.ts';
import { Accounts, TOMBSTONE_RETENTION_MS } from './accounts.ts';
import { type Application, type ApplicationContext, type Fork, repeat } from './application.ts';

const TOPIC = 'profiles';
/** A late repetition of one change does not undo the other. */
const CHANGES = [{ tombstoneRetentionMs: TOMBSTONE_RETENTION_MS }, { minLagMs: 200 }] as const;

export class Profiles implements Application {
  readonly topics: readonly TopicRules[];
  readonly #context: ApplicationContext;
  readonly #accounts: Accounts;
  /** When each change was acknowledged. A move drops the changes after its recovery point. */
  #changedAtMs: number[] = [];
  #made = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
    this.#accounts = new Accounts(context, TOPIC);
    this.topics = this.#accounts.topics;
  }

  async setUp({ sdk }: SimClient): Promise<void> {
    await sdk.admin.ensureTopic({ name: TOPIC });
  }

  async work(it: SimClient): Promise<void> {
    await Promise.all([this.#accounts.work(it), repeat(it, 300, () => this.#step(it).catch(none))]);
  }

  async #step({ sdk, random }: SimClient): Promise<void> {
    const { world } = this.#context;
    const changedAtMs = this.#changedAtMs;
    const change = CHANGES[changedAtMs.length];
    if (change !== undefined && random.chance(0.1)) {
      await sdk.admin.setCompaction(TOPIC, change);
      changedAtMs.push(world.nowMs);
      world.count('compaction changed');
      return;
    }
    const isKeyless = changedAtMs.length === 0 && random.chance(0.3);
    const name = `blank ${this.#made++}`;
    await sdk.topic(TOPIC, utf8).append(isKeyless ? { value: name } : { key: name, value: '', isNull: false });
  }

  moved(fork: Fork): void {
    this.#accounts.moved(fork);
    this.#changedAtMs = this.#changedAtMs.filter((atMs) => atMs < fork.recoveryMs);
  }

  async check(it: SimClient): Promise<void> {
    const { world, lineage } = this.#context;
    await this.#accounts.check(it);
    const { compaction, compactionOptions } = await it.sdk.admin.describeTopic(TOPIC);
    const settings: Record<string, unknown> = { ...compaction, ...compactionOptions };
    const expected = Object.assign(
      compaction ? { keepsEmpty: true } : {},
      ...CHANGES.slice(0, this.#changedAtMs.length),
    );
    for (const [name, value] of Object.entries(expected))
      if (settings[name] !== value) world.anomalies.add('other-settings', `${TOPIC} has ${name} ${settings[name]}`);
    const read = await listOf(it.sdk.topic(TOPIC, utf8).subscribe({ to: 'tail' }));
    const byOffset = new Map(read.map((record) => [record.offset, record]));
    for (const { key, value, offset } of lineage.recordsOf(TOPIC)) {
      const found = byOffset.get(offset);
      if (key?.startsWith('account') !== true) {
        if (found === undefined || found.isNull === true) world.anomalies.add('lost-key', `${key ?? value} is gone`);
      } else if (value === '' && found !== undefined && found.isNull !== true)
        world.anomalies.add('deleted-key', `the deletion of ${key} is an empty value`);
    }
  }
}
