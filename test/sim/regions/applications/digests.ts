/**
 * Users store, replace and delete schedules. A move must carry every change before its recovery point, and a restore
 * must pause what it brings. No run comes due, because a lost region would go on with its runs when it returns.
 *
 * A deleted schedule may return only if the promotion names it (docs/limits/copies.md, "Restores and promotions").
 */
import type { SimClient } from '../../clients/client-world.ts';
import { listOf, none } from '../../queues/settling.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, type Fork, repeat } from './application.ts';

const TOPIC = 'digests';
const YEARLY = { everyMs: 365 * 86_400_000 } as const;

interface Digest {
  readonly name: string;
  /** The highest acknowledged value of its record, or 0. */
  version: number;
  state: 'kept' | 'doubtful' | 'deleted';
  /** A promotion has brought it to the active region, so a failback knows what its absence means. */
  wasPromoted?: boolean;
}

export class Digests implements Application {
  readonly topics: readonly TopicRules[] = [{ name: TOPIC }];
  readonly #context: ApplicationContext;
  readonly #digests: Digest[] = [];
  #versions = 0;
  #isRestored = false;
  #warnings: readonly string[] = [];

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  async setUp({ sdk }: SimClient): Promise<void> {
    await sdk.admin.ensureTopic({ name: TOPIC });
  }

  work(it: SimClient): Promise<void> {
    return repeat(it, 300, () => this.#change(it));
  }

  moved({ isRestore, warnings }: Fork): void {
    this.#isRestored = isRestore === true;
    this.#warnings = warnings;
  }

  async check({ sdk }: SimClient): Promise<void> {
    const { anomalies } = this.#context.world;
    const schedules = await listOf(sdk.admin.listSchedules({ topic: TOPIC }));
    const isUnchecked = this.#warnings.some((line) => line.includes('logdrive schedule ls'));
    for (const digest of this.#digests) {
      const { name, version, state, wasPromoted } = digest;
      const isNamed = this.#warnings.some((line) => line.endsWith(`logdrive schedule rm ${name}`));
      const isReported = isNamed || isUnchecked;
      const found = schedules.find((schedule) => schedule.name === name);
      if (state === 'kept' && Number(found?.record?.value ?? 0) < version) {
        anomalies.add('lost-schedule', `${name} had version ${version}, and is now ${JSON.stringify(found)}`);
      }
      if (state === 'kept' && version > 0 && isNamed)
        anomalies.add('broken-schedule', `the promotion advises removing ${name}, which its source has`);
      if (state === 'deleted' && found !== undefined) {
        if (!isReported || wasPromoted) anomalies.add('broken-schedule', `${name} was deleted, and is back`);
        Object.assign(digest, { state: 'kept', version: Number(found.record?.value) });
        this.#context.world.count('deleted schedule returned');
      }
      digest.wasPromoted = found !== undefined && !this.#isRestored && !isReported;
      if (this.#isRestored && found !== undefined && found.status !== 'paused') {
        anomalies.add('broken-schedule', `${name} is ${found.status} after a restore`);
      }
    }
  }

  async #change({ sdk, random }: SimClient): Promise<void> {
    const kept = this.#digests.filter(({ state }) => state === 'kept');
    if (kept.length === 0 || random.chance(0.4)) {
      this.#digests.push({ name: `digest-${this.#digests.length}`, version: 0, state: 'kept' });
      return await this.#store(sdk, this.#digests.at(-1)!);
    }
    const digest = random.pick(kept);
    if (random.chance(0.5)) return await this.#store(sdk, digest);
    digest.state = 'doubtful';
    if (await sdk.admin.deleteSchedule(digest.name).then(() => true, none)) this.#set(digest, { state: 'deleted' });
  }

  async #store({ admin }: SimClient['sdk'], digest: Digest): Promise<void> {
    const version = ++this.#versions;
    const stored = await admin.storeSchedule(digest.name, YEARLY, { topic: TOPIC, value: `${version}` }).catch(none);
    // A request that has failed may still take effect, even after later ones.
    if (stored === undefined) digest.state = 'doubtful';
    else this.#set(digest, { version });
  }

  /** Notes an acknowledged change. A move undoes it if it follows the recovery point. */
  #set(digest: Digest, change: Partial<Digest>): void {
    const before = Object.fromEntries(Object.keys(change).map((field) => [field, digest[field as keyof Digest]]));
    Object.assign(digest, change);
    this.#context.world.journal.note(() => Object.assign(digest, before));
  }
}
