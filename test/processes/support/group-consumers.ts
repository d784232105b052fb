/** Consumers in a group as processes of their own, and what became of the records. */
import { eventually } from '../../support/eventually.ts';
import { JournaledProcess } from './journaled-process.ts';

export interface ConsumerOptions {
  /** Separated by commas. */
  readonly servers: string;
  readonly topic: string;
  readonly group: string;
  readonly sessionMs?: number;
  readonly saveMs?: number | false;
  readonly instance?: string;
  /** Records between two calls of save(). */
  readonly saveEvery?: number;
  /** Records between two rests of a millisecond. */
  readonly restEvery?: number;
}

interface Handled {
  /** The run that handled it. */
  readonly by: string;
  /** partition/offset */
  readonly record: string;
  readonly partition: string;
  readonly atUs: number;
  /** The consumer was killed before it had saved this. */
  isUnsaved: boolean;
  /** The consumer lost its session before it had saved this, perhaps without knowing it yet. */
  isFenced: boolean;
}

/** One run of a consumer, from its start to its end. */
export class ConsumerProcess extends JournaledProcess {
  readonly handled: Handled[] = [];
  /** Those that it has now. */
  readonly partitions: Set<string> = new Set();
  /** How often partitions were given to it, or taken from it. */
  changes = 0;
  /** Its session ended, and the signals of its partitions were aborted. */
  isFenced = false;
  /** The error with which its loop ended. */
  failure: string | undefined;
  /** Handled since the last save. */
  #unsaved: Handled[] = [];

  constructor(dir: string, name: string, options: ConsumerOptions) {
    super('group-consumer.mjs', dir, name, { saveEvery: 200, restEvery: 10, sessionMs: 2_000, ...options });
  }

  protected override note(line: string): void {
    const [kind, what = '', offset, atUs] = line.split(' ');
    if (kind === 'handled' || kind === 'late') {
      const handled = {
        by: this.name,
        record: `${what}/${offset}`,
        partition: what,
        atUs: Number(atUs),
        isUnsaved: false,
        isFenced: kind === 'late',
      };
      this.handled.push(handled);
      this.#unsaved.push(handled);
    } else if (kind === 'saved') this.#unsaved = [];
    else if (kind === 'ended') this.failure = what || undefined;
    else if (kind === 'gained' || kind === 'lost' || kind === 'fenced') {
      this.changes++;
      for (const partition of what.split(',')) {
        if (kind === 'gained') this.partitions.add(partition);
        else this.partitions.delete(partition);
      }
      if (kind === 'fenced') this.#fence(new Set(what.split(',')));
    }
  }

  #fence(partitions: ReadonlySet<string>): void {
    this.isFenced = true;
    for (const handled of this.#unsaved) if (partitions.has(handled.partition)) handled.isFenced = true;
  }

  async hasPartitions(): Promise<void> {
    await eventually(() => this.look().partitions.size > 0, { what: 'a consumer to get partitions' });
  }

  override async kill(): Promise<boolean> {
    const wasRunning = await super.kill();
    if (wasRunning) for (const handled of this.#unsaved) handled.isUnsaved = true;
    return wasRunning;
  }
}

export interface Outcome {
  /** Records that no consumer handled. */
  readonly skipped: readonly string[];
  /** Records that were handled again although their first consumer had saved them, or had time to, with those that
   *  did. */
  readonly repeated: readonly string[];
  /** Records that were handled again because their consumer was killed or paused before it had saved them. */
  readonly excused: number;
}

/** @param expected partition/offset of each record. */
export function outcomeOf(runs: readonly ConsumerProcess[], expected: readonly string[]): Outcome {
  const handled = new Map<string, Handled[]>();
  for (const each of runs.flatMap((run) => run.handled)) {
    const times = handled.get(each.record);
    if (times === undefined) handled.set(each.record, [each]);
    else times.push(each);
  }
  const repeated: string[] = [];
  let excused = 0;
  for (const [record, times] of handled) {
    const inTime = times.filter(({ isFenced }) => !isFenced).sort((a, b) => a.atUs - b.atUs);
    if (inTime.slice(0, -1).every(({ isUnsaved }) => isUnsaved)) excused += times.length - 1;
    else repeated.push(`${record}: ${times.map(describe).join(', ')}`);
  }
  return { skipped: expected.filter((record) => !handled.has(record)), repeated, excused };
}

function describe({ by, atUs, isUnsaved, isFenced }: Handled): string {
  return `${by} at ${atUs} us${isUnsaved ? ', killed' : ''}${isFenced ? ', lost its session' : ''}`;
}
