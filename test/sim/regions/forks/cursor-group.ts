/**
 * A group that commits each batch's cursor to a store of its own, and seeks to that cursor in `onGained`, as "Store
 * cursors yourself" in docs/reference/client/groups.md says. The store is not affected by a move.
 *
 * A cursor beyond a fork gets STALE_TOKEN with exactly that fork, and any other cursor continues. So a group that has
 * caught up has the records of the committed log in its store, each of them once.
 */
import { utf8 } from '../../../../src/client/records/codec.ts';
import { LogError } from '../../../../src/protocol/index.ts';
import type { SimClient } from '../../clients/client-world.ts';
import type { Region } from '../region.ts';
import type { World } from '../world.ts';

const GROUP = 'box-office';
const SESSION_MS = 2_000;

/** The state of the store in one partition after a commit. */
interface Commit {
  /** The values of all handled records. */
  readonly values: readonly string[];
  readonly cursor: string | undefined;
}

const NOTHING_HANDLED: Commit = { values: [], cursor: undefined };

export class CursorGroup {
  readonly #world: World;
  readonly #topic: string;
  /** The commits of each partition, oldest first. */
  readonly #commits: Commit[][];

  constructor(world: World, topic: string, partitions: number) {
    this.#world = world;
    this.#topic = topic;
    this.#commits = Array.from({ length: partitions }, () => []);
  }

  /** Handles all records. After a fork, the consumer exits with STALE_TOKEN, and is restarted. */
  async catchUp(region: Region): Promise<void> {
    const world = this.#world;
    const tails = region.partitionsOf(this.#topic).map(({ tail }) => tail);
    await world.command(region, 'box-office', (it) => this.#consume(region, it));
    for (const [partition, tail] of tails.entries()) {
      const { values } = this.#stored(partition);
      const log = this.#logOf(region, partition);
      if (values.length >= tail && commonLength(values, log) === values.length) continue;
      world.anomalies.add('deceived-group', `the group has [${values}] of ${this.#topic}/${partition}, not [${log}]`);
    }
    world.anomalies.check();
  }

  /** The store goes back in time, so that its cursors lie behind the positions that the cluster has for the group. */
  loseSomeCommits(): void {
    const { random } = this.#world;
    for (const commits of this.#commits) if (random.chance(0.3)) commits.length = random.below(commits.length + 1);
  }

  async #consume(region: Region, { sdk, random }: SimClient): Promise<void> {
    const resume = (partition: number): void =>
      subscription.seek(this.#stored(partition).cursor ?? 'earliest', partition);
    const subscription = sdk.topic(this.#topic, utf8).subscribe({
      group: GROUP,
      instance: 'only',
      sessionMs: SESSION_MS,
      onGained: (partitions) => partitions.forEach(resume),
    });
    const running = subscription.run(
      ({ partition, records, cursor }) => {
        const values = [...this.#stored(partition).values, ...records.map(({ value }) => value)];
        this.#commits[partition]!.push({ values, cursor });
      },
      { maxRecords: random.pick([1, 2, 100]) },
    );
    try {
      await Promise.all([running, subscription.caughtUp().then(() => subscription.drain())]);
    } catch (error) {
      if (LogError.is(error) && error.code === 'STALE_TOKEN') this.#reconcile(region, error);
      throw error;
    }
  }

  /** Checks the fork that the error names, and removes the results from there on. */
  #reconcile(region: Region, { message, details: { partition = 0, resumeOffset, resumeFrom } }: LogError): void {
    const world = this.#world;
    const { values } = this.#stored(partition);
    const log = this.#logOf(region, partition);
    const fork = commonLength(values, log);
    if (fork === values.length || resumeOffset !== fork || resumeFrom === undefined) {
      const what = `the group at ${this.#topic}/${partition}@${values.length} has ${fork} records of the log`;
      world.anomalies.add('wrong-fork', `${what}, and is told: ${message}`);
    }
    world.anomalies.check();
    world.count(log.length < values.length ? 'group refused beyond the tail' : 'group refused at a reused offset');
    const kept = this.#commits[partition]!.filter((commit) => commit.values.length < fork);
    this.#commits[partition] = [...kept, { values: values.slice(0, fork), cursor: resumeFrom }];
  }

  #stored(partition: number): Commit {
    return this.#commits[partition]!.at(-1) ?? NOTHING_HANDLED;
  }

  #logOf(region: Region, partition: number): readonly string[] {
    return region.partitionsOf(this.#topic)[partition]!.records.map(({ value }) => value);
  }
}

function commonLength(handled: readonly string[], log: readonly string[]): number {
  const first = handled.findIndex((value, offset) => value !== log[offset]);
  return first === -1 ? handled.length : first;
}
