/**
 * The oracle of runs with forks: no position names two things. A position is a cursor, the end of a copy or a job id.
 * Fencing tokens increase (forks.ts). The exemptions are the limits in docs/cursors.md and docs/troubleshooting.md:
 *
 * - A cursor may miss a fork without a timeline in another log, or once exactly the records before it are trimmed.
 * - A cursor or copy may miss a rollback if wrong clocks let the log reuse its term.
 * - Job ids may repeat after a fork without a timeline. Fencing tokens may go back after a rollback or with wrong
 *   clocks.
 */
import type { BrokerApi } from '../../../src/api/index.ts';
import { LogError, type SeenLog, seenIn } from '../../../src/protocol/index.ts';
import { Violation } from '../invariants/view.ts';
import type { SimCluster } from '../world/cluster.ts';
import type { Contents, Place } from './records.ts';
import type { World } from './world.ts';

/** The value that ends every period of work, so that the last records of two histories can be equal. */
export const HEARTBEAT = 'heartbeat';

interface Cursor {
  readonly offset: number;
  readonly seen: SeenLog | undefined;
  /** The number of elections before it was issued. */
  readonly elections: number;
  /** The first offset before the cursor that has been lost. */
  fork?: number;
  /** Only terms show some fork before the cursor. */
  needsTerms?: true;
}

/** What a partition should hold, and the cursors that it has issued. */
export class PartitionHistory {
  readonly place: Place;
  /** The value at each offset, including those that were trimmed or compacted. */
  readonly values: string[] = [];
  readonly #world: World;
  readonly #cursors: Cursor[] = [];

  constructor(world: World, place: Place) {
    this.#world = world;
    this.place = place;
  }

  /** Gives up the records from `tail` on. */
  forked(tail: number, hasTimeline: boolean): void {
    this.values.length = Math.min(this.values.length, tail);
    for (const cursor of this.#cursors.filter(({ offset }) => offset > tail)) {
      cursor.fork = Math.min(cursor.fork ?? tail, tail);
      if (!hasTimeline) cursor.needsTerms = true;
    }
  }

  expectRecords({ earliest, tail, values }: Contents, where: string): void {
    const { name, partition } = this.place;
    const what = `${name}/${partition} in ${where}`;
    if (tail !== this.values.length) throw new Violation(`${what} ends at ${tail}, not at ${this.values.length}`);
    for (let offset = earliest; offset < tail; offset += 1) {
      const [found, expected] = [values.get(offset), this.values[offset]];
      const isCompacted = found === undefined && expected === HEARTBEAT && this.#world.plan.has('compaction');
      if (found !== expected && !isCompacted) throw new Violation(`${what} has ${found} at ${offset}, not ${expected}`);
    }
  }

  async saveCursor(): Promise<void> {
    const offset = this.values.length;
    const result = await this.#world.ask('a cursor', (api) => this.#read(api, { offset, seen: undefined }));
    this.#cursors.push({ offset, seen: seenIn(result), elections: this.#world.elections.length });
  }

  /** @param copy The cluster with a restored copy. Absent: the cursors are used in their own log. */
  async checkCursors(earliest: number, copy?: SimCluster): Promise<void> {
    const world = this.#world;
    for (const cursor of this.#cursors) {
      const { offset, seen, elections, fork, needsTerms } = cursor;
      const lacksTerms = copy !== undefined || offset === earliest;
      if (offset < earliest || (needsTerms && lacksTerms)) continue;
      if (needsTerms && world.hasReusedTerm(this.place.partition + 1, seen?.term ?? 0, elections)) continue;
      const verdict = await world.ask(
        'a verdict',
        (api) => this.#read(api, cursor).then(() => 'continues', refusalOf),
        copy,
      );
      const expected = fork === undefined ? 'continues' : `forks at ${fork}`;
      // A trim has removed the terms that would locate this fork.
      const isVague = fork !== undefined && fork < earliest && verdict.startsWith('forks');
      if (verdict !== expected && !isVague) {
        const what = `the cursor at ${this.place.name}/${this.place.partition}@${offset}`;
        throw new Violation(`${what} ${verdict}${copy ? ' in a copy' : ''}, but the log ${expected}`);
      }
      world.count(fork === undefined ? 'cursor continued' : lacksTerms ? 'cursor forked by timeline' : 'cursor forked');
    }
  }

  #read(api: BrokerApi, { offset, seen }: Pick<Cursor, 'offset' | 'seen'>): ReturnType<BrokerApi['read']> {
    const { name, partition } = this.place;
    const start = { kind: 'offset', offset } as const;
    return api.read({ topic: { name }, partition, start, seen, bytesMax: 1, waitMs: 0, level: 'linearizable' });
  }
}

function refusalOf(error: unknown): string {
  if (!LogError.is(error) || error.retriable) throw error;
  return error.code === 'STALE_TOKEN' ? `forks at ${error.details.resumeOffset}` : `fails with ${error.code}`;
}

/** Job ids, and what each one names. */
export class Names {
  readonly #kind: string;
  readonly #things = new Map<string, string>();

  constructor(kind: string) {
    this.#kind = kind;
  }

  get all(): readonly string[] {
    return [...this.#things.keys()];
  }

  note(name: string, thing: string): void {
    const earlier = this.#things.get(name) ?? thing;
    if (earlier !== thing) throw new Violation(`the ${this.#kind} ${name} names both ${earlier} and ${thing}`);
    this.#things.set(name, thing);
  }

  /** After an exempt fork. */
  forget(): void {
    this.#things.clear();
  }
}
