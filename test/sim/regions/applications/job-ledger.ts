/**
 * Follows the jobs of all queues through the moves, by names that are unique in the run (P21, P26).
 *
 * - A job has one `id` and one `eventId` in every region, and shares them with no other job, not even a lost one.
 * - A job that was acknowledged, or postponed beyond the run, before a recovery point is not delivered after the move.
 */
import type { Job } from '../../../../src/client/queue/job.ts';
import { none } from '../../queues/settling.ts';
import { HOUR_MS } from '../../workloads/skip-time.ts';
import type { World } from '../world.ts';

type AnyJob = Pick<Job<unknown>, 'id' | 'eventId' | 'ack' | 'postpone' | 'signal'>;

export class JobLedger {
  readonly #world: World;
  readonly #ids = new Map<string, string>();
  readonly #names = new Map<string, string>();
  readonly #ended = new Map<string, 'acknowledged' | 'postponed'>();
  /** The jobs that had ended at the last recovery point. Within a region, a stalled worker can begin an ended job. */
  #endedBeforeMove: ReadonlyMap<string, string> = new Map();

  constructor(world: World) {
    this.#world = world;
  }

  delivered(name: string, { id, eventId }: AnyJob): void {
    const { anomalies } = this.#world;
    const ids = `${id} and ${eventId}`;
    const known = this.#ids.get(name) ?? ids;
    if (known !== ids) anomalies.add('id-changed', `${name} had ${known}, and now has ${ids}`);
    const owner = this.#names.get(id) ?? name;
    if (owner !== name) anomalies.add('id-collision', `${owner} and ${name} both have the id ${id}`);
    this.#ids.set(name, ids);
    this.#names.set(id, name);
    const end = this.#endedBeforeMove.get(name);
    if (end !== undefined) anomalies.add('repeated-job', `${name} was ${end} before the recovery point`);
  }

  async ack(name: string, job: AnyJob): Promise<void> {
    await job.ack().then(() => this.#end(name, job, 'acknowledged'), none);
  }

  async park(name: string, job: AnyJob): Promise<void> {
    await job.postpone({ afterMs: HOUR_MS }).then(() => this.#end(name, job, 'postponed'), none);
  }

  hasEnded(name: string): boolean {
    return this.#ended.has(name);
  }

  moved(): void {
    this.#endedBeforeMove = new Map(this.#ended);
  }

  #end(name: string, { signal }: AnyJob, how: 'acknowledged' | 'postponed'): void {
    // A worker that has lost the job may have postponed nothing.
    if (this.#ended.has(name) || (how === 'postponed' && signal.aborted)) return;
    this.#ended.set(name, how);
    this.#world.journal.note(() => this.#ended.delete(name));
  }
}
