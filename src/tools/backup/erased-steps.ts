/**
 * A job may complete after the export, and its steps may be erased before they are saved: no hold delays erasing. A
 * restore would then run them again. So the jobs of such a topic are exported again, and its steps are saved further.
 *
 * The source erases a record only after the deletion or relocation of its stream is committed. So a gap is harmless if
 * no such marker lies between the planned tail and a tail that is read after the gap. Otherwise the next export begins
 * after that marker, which the saved steps then include. Only the gaps that are met after that export matter again.
 */

import { LogError } from '../../protocol/index.ts';
import { ownerOfSteps } from '../copy/steps.ts';
import { exportAgain, type Saving } from './plan.ts';
import type { CompactedPart } from './save-compacted.ts';
import { hasRemoval } from './steps.ts';

/** How often the jobs of one topic are exported again. Each export can be overtaken in turn. */
const EXPORTS_MAX = 8;

export class ErasedSteps {
  readonly #saving: Saving;
  readonly #isResumed: boolean;
  readonly #checked = new Set<string>();
  /** The plan indexes of the steps topics that may lack steps of jobs that the saved state calls open. */
  readonly #overtaken = new Set<number>();
  readonly #exports = new Map<number, number>();

  constructor(saving: Saving, isResumed: boolean) {
    this.#saving = saving;
    this.#isResumed = isResumed;
  }

  /** Called whenever a partition that may have gaps was saved up to its planned tail. */
  async check(topic: number, partition: number, tail: number, { saved, hasMetGaps }: CompactedPart): Promise<void> {
    const { client, writer, withoutMajority } = this.#saving;
    const { name, endsAtTails } = writer.plan.topics[topic]!;
    // Without a majority, a new export would find less than the first one.
    if (endsAtTails !== true || withoutMajority || this.#overtaken.has(topic)) return;
    const isFirst = this.#checked.size < this.#checked.add(`${topic}/${partition}`).size;
    const { records = 0, isThinned = false, firstOffset = tail } = writer.check.progressOf(topic, partition) ?? {};
    const hasGaps = isThinned || records < tail - Math.min(saved.earliest, firstOffset);
    // An earlier attempt may have ended between a gap and its check.
    if (!hasMetGaps && !(this.#isResumed && isFirst && hasGaps)) return;
    const { offset: tailNow } = await client.topic(name).tail(partition);
    if (await hasRemoval(client, name, partition, tail, tailNow)) this.#overtaken.add(topic);
  }

  /**
   * @returns true if the plan was revised, so that the topic must be saved up to its new tails.
   * @throws LogError if the jobs cannot be read, or are overtaken every time. The backup can then be resumed.
   */
  async exportIfOvertaken(topic: number): Promise<boolean> {
    if (!this.#overtaken.delete(topic)) return false;
    const planned = this.#saving.writer.plan.topics[topic]!;
    const exports = this.#exports.get(topic) ?? 0;
    if (exports === EXPORTS_MAX) {
      const what = `The backup is not complete: the steps in "${planned.name}" are erased faster than they are saved.`;
      throw new LogError('NOT_YET', `${what} Try again, or raise streams.eraseMs.`, { outcome: 'none' });
    }
    this.#exports.set(topic, exports + 1);
    const jobs = [ownerOfSteps(planned)!];
    const [gap] = await exportAgain(this.#saving, jobs, jobs);
    if (gap !== undefined) throw gap.error;
    return true;
  }
}
