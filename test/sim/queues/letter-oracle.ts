/**
 * Follows records to the dead letters, by what is committed.
 *
 * - A record that was rejected has one dead letter, and another one each time that it was sent back and rejected again.
 * - Key and value stay.
 */
import { DEAD_LETTER_HEADER, type DeadLetter } from '../../../src/protocol/index.ts';
import { followCommitted, type LoggedRecord, type LoggedRecords } from '../invariants/logged-records.ts';
import { type Invariant, Violation } from '../invariants/view.ts';

interface JobStory {
  readonly text: string;
  letters: number;
}

export interface LetterGroups {
  /** The partition of the jobs, or undefined. */
  partitionOf(group: number): number | undefined;
  isOfLetters(group: number): boolean;
  /** How often a job was dead, and sent back. */
  reopensOf(partition: number, offset: number): number;
}

export class LetterOracle {
  readonly #groups: LetterGroups;
  /** By partition and offset. */
  readonly #jobs = new Map<string, JobStory>();
  readonly invariant: Invariant;

  constructor(logged: LoggedRecords, groups: LetterGroups) {
    this.#groups = groups;
    const isWanted = (group: number): boolean => groups.partitionOf(group) !== undefined || groups.isOfLetters(group);
    this.invariant = { committed: followCommitted(logged, isWanted, (group, record) => this.#follow(group, record)) };
  }

  #follow(group: number, record: LoggedRecord): void {
    const partition = this.#groups.partitionOf(group);
    if (partition === undefined) this.#died(record);
    else this.#jobs.set(`${partition}/${record.offset}`, { text: textOf(record), letters: 0 });
  }

  #died(record: LoggedRecord): void {
    const { origin, missing } = JSON.parse(headerOf(record, DEAD_LETTER_HEADER)!) as DeadLetter;
    const [, partition, offset] = origin.split('-').map(Number);
    const job = this.#jobs.get(`${partition}/${offset}`);
    if (job === undefined) throw new Violation(`there is no job ${origin}`);
    job.letters += 1;
    if (job.letters > 1 + this.#groups.reopensOf(partition!, offset!)) {
      throw new Violation(`${origin} has ${job.letters} dead letters`);
    }
    const text = textOf(record);
    if (missing === undefined && job.text !== text) throw new Violation(`${origin} was ${job.text}, and is ${text}`);
  }

  /** @param endOf What became of the record at a place; undefined: it is not settled yet. */
  checkAtEnd(endOf: (place: string) => 'done' | 'dead' | 'trimmed' | undefined): void {
    for (const [place, { letters }] of this.#jobs) {
      const [partition, offset] = place.split('/').map(Number);
      const deaths = this.#groups.reopensOf(partition!, offset!) + (endOf(place) === 'dead' ? 1 : 0);
      if (deaths !== letters) throw new Violation(`${place} was dead ${deaths} times, and has ${letters} letters`);
    }
  }
}

function headerOf({ headers }: LoggedRecord, name: string): string | undefined {
  const header = headers.find(({ key }) => key === name);
  return header && Buffer.from(header.value).toString();
}

function textOf({ key, value }: LoggedRecord): string {
  return `${key}: ${value}`;
}
