/**
 * In a run with `undo-move`, an application moves to the other region, works there, and returns without those records,
 * as "Undo a promotion" in docs/losing-a-region.md says. It has a topic and a lock of its own, and begins after the
 * operator's applications have ended, so it changes nothing in their history.
 *
 * The fencing token rises with each owner, and the cursor of a record that was given up is refused.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { promote } from '../../../src/tools/mirror/promotion.ts';
import { demotedIn, reinstate, reinstateUnchecked } from '../../../src/tools/mirror/reinstatement.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import type { SimClient } from '../clients/client-world.ts';
import { MirrorService } from './mirror-service.ts';
import type { Region } from './region.ts';
import { Stranded } from './stranded.ts';
import type { World } from './world.ts';

const TOPIC = 'tickets';
const LOCK = 'ticket-office';
const PARTITIONS = [0, 1, 2];
const SESSION_MS = 2_000;
/** About how long a command runs, and so the time within which it is killed. */
const COMMAND_MS = 400;
const SWITCH_TIMEOUT_MS = 5_000;

/** The ways to leave the first region and to return. Each name is also an effect of the run. */
const ROUND_TRIPS = ['switch undone', 'switch reinstated by force', 'promotion undone'] as const;
type RoundTrip = (typeof ROUND_TRIPS)[number];

/** A reader that has handled all records of a partition in the second region, some of which are given up. */
interface Reader {
  readonly partition: number;
  readonly position: number;
  readonly cursor: string;
  /** The end of the copied records. */
  readonly fork: number;
}

export class Undoing {
  readonly #world: World;
  readonly #home: Region;
  readonly #away: Region;
  #highestToken = 0;
  #made = 0;

  constructor(world: World, home: Region, away: Region) {
    this.#world = world;
    this.#home = home;
    this.#away = away;
  }

  /** Both regions must be running. */
  async run(): Promise<void> {
    const world = this.#world;
    const spec = { name: TOPIC, partitions: PARTITIONS.length };
    await world.command(this.#home, 'setup', ({ sdk }) => sdk.admin.ensureTopic(spec));
    await this.#work(this.#home);
    for (let left = world.random.pick([1, 2, 3]); left > 0; left -= 1) {
      const trip = world.random.pick(ROUND_TRIPS);
      this.#say(`round trip: ${trip}`);
      await this.#leave(trip);
      await this.#work(this.#away);
      const readers = await this.#readersInAway();
      await this.#return(trip);
      await this.#work(this.#home);
      for (const reader of readers) await this.#expectRefused(reader, trip);
      world.count(trip);
    }
  }

  async #leave(trip: RoundTrip): Promise<void> {
    const world = this.#world;
    const mirror = await this.#copy();
    // The copy of a promotion may lack some of these records.
    await this.#work(this.#home);
    const move = async (it: SimClient): Promise<unknown> => {
      const parts = this.#partsOf(it);
      if (trip === 'promotion undone') return await promote(parts);
      return await switchOver({ ...parts, intervals: mirror.intervals, timeoutMs: SWITCH_TIMEOUT_MS });
    };
    await world.command(this.#away, trip === 'promotion undone' ? 'promote' : 'switch', move, COMMAND_MS);
    mirror.stop();
  }

  async #return(trip: RoundTrip): Promise<void> {
    const isForced = trip === 'switch reinstated by force';
    if (!isForced) (await this.#copy()).stop();
    const reopen = async (it: SimClient): Promise<void> => {
      const parts = this.#partsOf(it);
      const topics = await demotedIn(parts.source, [TOPIC]);
      if (isForced) await reinstateUnchecked(parts.source, topics);
      else await reinstate(parts, topics);
    };
    this.#world.allowFaults(COMMAND_MS);
    if (trip !== 'promotion undone') await this.#world.command(this.#away, 'reinstate', reopen, COMMAND_MS / 4);
  }

  /** Runs a mirror until the second region has a current copy. The operator passes every flag that it prints. */
  async #copy(): Promise<MirrorService> {
    const world = this.#world;
    const regions = { source: this.#home, target: this.#away };
    const mirror = new MirrorService({ world, ...regions, topics: [TOPIC], pattern: TOPIC, stranded: new Stranded() });
    world.allowFaults(world.plan.chaosMs);
    await mirror.catchUp();
    return mirror;
  }

  #partsOf(it: SimClient): Omit<Parameters<typeof switchOver>[0], 'intervals' | 'timeoutMs'> {
    const say = (line: string): void => this.#say(line);
    const clients = { source: it.connect(this.#home.cluster), target: it.sdk };
    return { env: it.process.env, ...clients, topics: [TOPIC], log: say, warn: say };
  }

  /** Takes the lock, and appends a few records. Some partitions get none. */
  async #work(region: Region): Promise<void> {
    const world = this.#world;
    await world.command(region, 'tickets', async ({ sdk, random }) => {
      const lock = await sdk.lock(LOCK, { sessionMs: SESSION_MS });
      if (lock.token <= this.#highestToken)
        world.anomalies.add('lower-token', `${region.name} grants ${lock.token} after ${this.#highestToken}`);
      this.#highestToken = lock.token;
      for (let left = 1 + random.below(6); left > 0; left -= 1)
        await sdk.topic(TOPIC, utf8).append({ partition: random.pick(PARTITIONS), value: `ticket ${this.#made++}` });
      await lock.release();
    });
  }

  async #readersInAway(): Promise<readonly Reader[]> {
    const { firstOffsets } = this.#away.topic(TOPIC)!.timelines!.at(-1)!;
    const readers: Reader[] = [];
    for (const [partition, { tail: position }] of this.#away.partitionsOf(TOPIC).entries()) {
      const fork = firstOffsets[partition]!;
      if (position <= fork) continue;
      const { cursor } = await this.#world.command(this.#away, 'read', ({ sdk }) =>
        sdk.topic(TOPIC).read({ partition, from: { offset: position - 1 }, level: 'linearizable' }),
      );
      readers.push({ partition, position, cursor: cursor!, fork });
    }
    return readers;
  }

  /** The refusal names the fork, unless the first region does not know the timeline of the cursor. */
  async #expectRefused({ partition, position, cursor, fork }: Reader, trip: RoundTrip): Promise<void> {
    const world = this.#world;
    const verdict = await world.command(this.#home, 'check', ({ sdk }) =>
      sdk
        .topic(TOPIC)
        .read({ partition, from: cursor, level: 'linearizable' })
        .then(() => 'continues', refusalOf),
    );
    if (verdict === fork || verdict === 'start over') return world.count('lost position refused');
    const what = `the cursor at ${TOPIC}/${partition}@${position} gets "${verdict}"`;
    world.anomalies.add('deceived-reader', `${what} after a ${trip}, whose fork is ${fork}`);
  }

  #say(line: string): void {
    this.#world.trace(() => `OPERATOR ${line}`);
  }
}

/** A number is the offset at which to resume. */
function refusalOf(error: unknown): string | number {
  if (LogError.is(error) && error.code === 'STALE_TOKEN') return error.details.resumeOffset ?? 'start over';
  if (LogError.is(error) && error.code === 'OUT_OF_RANGE') return 'past the tail';
  throw error;
}
