/**
 * What follows undoing.ts in a run with `undo-move`: a topic of streams moves back and forth, and each move loses its
 * last records. A writer keeps the etags of all records (etag-writer.ts), and a group keeps its cursors
 * (cursor-group.ts). Neither is told of a move. They begin after all other applications have ended, so they change
 * nothing in their history.
 */
import { restoreBackup } from '../../../../src/tools/backup/restore.ts';
import { saveBackup } from '../../../../src/tools/backup/save.ts';
import type { Report } from '../../../../src/tools/backup/summary.ts';
import { promote } from '../../../../src/tools/mirror/promotion.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { retry } from '../../clients/operators.ts';
import { MemoryFiles } from '../memory-files.ts';
import { MirrorService } from '../mirror-service.ts';
import type { Region } from '../region.ts';
import { Stranded } from '../stranded.ts';
import type { World } from '../world.ts';
import { CursorGroup } from './cursor-group.ts';
import { EtagWriter } from './etag-writer.ts';

const TOPIC = 'seats';
const PARTITIONS = 2;
const STREAMS = ['a', 'b', 'c', 'd', 'e'];
const BACKUP = 'seats.logdrive';
/** About how long a command runs, and so the time within which it is killed. */
const COMMAND_MS = 400;

/** Each name is also an effect of the run. */
const LOSSES = ['fork by promotion', 'fork by restore'] as const;

/** Opens the topic in the standby region, with the records that were protected. */
type Recovery = () => Promise<unknown>;

export class Forking {
  readonly #world: World;
  readonly #writer: EtagWriter;
  readonly #group: CursorGroup;
  readonly #report: Report;
  #active: Region;
  #standby: Region;

  constructor(world: World, active: Region, standby: Region) {
    this.#world = world;
    this.#writer = new EtagWriter(world, TOPIC);
    this.#group = new CursorGroup(world, TOPIC, PARTITIONS);
    const say = (line: string): void => this.#say(line);
    this.#report = { warn: say, info: say, progress: () => undefined };
    this.#active = active;
    this.#standby = standby;
  }

  /** Both regions must be running. */
  async run(): Promise<void> {
    const world = this.#world;
    const { random } = world;
    const spec = { name: TOPIC, partitions: PARTITIONS, streams: true };
    await world.command(this.#active, 'setup', ({ sdk }) => sdk.admin.ensureTopic(spec));
    await this.#work(this.#someStreams());
    for (let left = random.pick([2, 3]); left > 0; left -= 1) {
      const loss = random.pick(LOSSES);
      const recover = loss === 'fork by promotion' ? await this.#mirror() : await this.#backUp();
      const lost = this.#someStreams();
      await this.#work(lost);
      this.#say(`${loss} from ${this.#active.name} to ${this.#standby.name}`);
      world.allowFaults(COMMAND_MS);
      await recover();
      [this.#active, this.#standby] = [this.#standby, this.#active];
      // The group's cursors lie beyond the tails now. Otherwise it resumes when their offsets are in use again.
      if (random.chance(0.3)) await this.#group.catchUp(this.#active);
      // In the same order, each stream gets the offsets of its lost records again.
      await this.#work([...lost, ...this.#someStreams()]);
      world.count(loss);
    }
  }

  #someStreams(): readonly string[] {
    const { random } = this.#world;
    return Array.from({ length: 1 + random.below(6) }, () => random.pick(STREAMS));
  }

  /** Appends a record to each stream of the list, and lets the group handle them. */
  async #work(streams: readonly string[]): Promise<void> {
    const world = this.#world;
    world.allowFaults(world.plan.chaosMs);
    for (const stream of streams) await this.#writer.append(this.#active, stream);
    await this.#group.catchUp(this.#active);
    this.#group.loseSomeCommits();
  }

  /** Runs a mirror until the standby region has a current copy. The operator passes every flag that it prints. */
  async #mirror(): Promise<Recovery> {
    const world = this.#world;
    const regions = { source: this.#active, target: this.#standby };
    const mirror = new MirrorService({ world, ...regions, topics: [TOPIC], pattern: TOPIC, stranded: new Stranded() });
    await mirror.catchUp();
    mirror.stop();
    const run = ({ process, sdk }: SimClient): Promise<unknown> =>
      promote({ env: process.env, target: sdk, topics: [TOPIC], warn: this.#report.warn });
    return () => world.command(this.#standby, 'promote', run, COMMAND_MS);
  }

  async #backUp(): Promise<Recovery> {
    const world = this.#world;
    const parts = { path: BACKUP, topics: [TOPIC], report: this.#report };
    const files = await world.command(this.#active, 'save', async ({ process, sdk }) => {
      const files = new MemoryFiles();
      await saveBackup({ ...parts, files, client: sdk, env: process.env, resume: false, withoutMajority: false });
      return files;
    });
    const run = async (it: SimClient): Promise<void> => {
      await retry(it, ['TOPIC_NOT_FOUND'], () => it.sdk.admin.deleteTopic(TOPIC));
      await restoreBackup({ ...parts, files, client: it.sdk });
    };
    return () => world.command(this.#standby, 'restore', run, COMMAND_MS);
  }

  #say(line: string): void {
    this.#world.trace(() => `OPERATOR ${line}`);
  }
}
