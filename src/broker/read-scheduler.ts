/**
 * Divides the event loop between reads and everything else. A packet with hundreds of reads, or a hundred connections
 * with a few each, would otherwise be served within one turn of the loop, and heartbeats, appends and health checks
 * would wait until the last answer is written. Reads have a part of each turn instead, and clients take it in turn.
 *
 * Node accepts one connection in a turn. While one turn after the other brings one, everything else has as much time as
 * the reads had: five hundred clients that connect to read would otherwise wait for five hundred parts.
 *
 * An append needs several turns, for its request, the disk, the followers and its answer. Reads let the appends that
 * came in end before their next part, or each of these turns would have one.
 */
import type { Env } from '../base/env.ts';

/** What reads may take of one turn before the next of them waits. */
const READS_MS = 4;
/** As many times as long as reads everything else may take while connections are accepted or appends wait. */
const OTHERS_SHARE = 4;
/** But no longer than this, since a turn is also long when the machine stands still. */
const REST_MS_MAX = 50;
/** Waiting reads that may go on in one turn: as many small ones fit into READS_MS, about. */
const READS_MAX = 64;

export class ReadScheduler {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  /** Monotonic: when the first read of this turn began. */
  #sinceMs: number | undefined;
  /** Reads have had their time, and the next one has not come. */
  #isOver = false;
  #accepted = 0;
  /** `#accepted` when reads last had their time, or a turn after that. */
  #acceptedBefore = 0;
  #appends = 0;
  #answered = 0;
  #onAnswered: (() => void) | undefined;
  /** Reads that wait, by client; the client that is served next comes first. */
  readonly #waiting = new Map<unknown, (() => void)[]>();
  #isServing = false;

  constructor(env: Pick<Env, 'clock' | 'timers'>) {
    this.#env = env;
  }

  /**
   * Calls `work` when reads have time left in this turn of the loop and it is the client's turn. What `work` does
   * before it first waits is measured, and so is what others do with their results in the meantime.
   * @param client Clients are served in turn, however many reads each has. Absent: one with this read alone.
   */
  async run<T>(client: unknown, work: () => T): Promise<Awaited<T>> {
    if (this.#waiting.size > 0 || !this.#hasTime()) await this.#wait(client ?? {});
    return await work();
  }

  /** A connection was accepted: others may wait behind it. */
  onAccepted(): void {
    this.#accepted += 1;
  }

  /** An append was admitted. */
  onAppend(): void {
    this.#appends += 1;
  }

  /** An append has ended, well or not. */
  onAnswered(): void {
    this.#answered += 1;
    this.#onAnswered?.();
  }

  #hasTime(): boolean {
    if (this.#isOver) return false;
    const nowMs = this.#env.clock.monotonicMs();
    if (this.#sinceMs === undefined) {
      this.#sinceMs = nowMs;
      void this.#endTurn(nowMs);
    }
    return nowMs - this.#sinceMs < READS_MS;
  }

  async #endTurn(beganMs: number): Promise<void> {
    const { clock, timers } = this.#env;
    const turn = (): Promise<void> => new Promise((resolve) => timers.soon(resolve));
    await turn();
    this.#sinceMs = undefined;
    this.#isOver = true;
    const tookMs = clock.monotonicMs() - beganMs;
    const endMs = beganMs + tookMs + Math.min(tookMs * OTHERS_SHARE, REST_MS_MAX);
    while (this.#accepted !== this.#acceptedBefore && clock.monotonicMs() < endMs) {
      this.#acceptedBefore = this.#accepted;
      await turn();
    }
    // A turn is also long when the machine is busy, which is no reason for reads to rest.
    const limitMs = Math.min(endMs - clock.monotonicMs(), OTHERS_SHARE * READS_MS);
    // Few reads, such as those of records that were just appended, hold up nobody.
    if (this.#waiting.size > 0) await this.#appendsAnswered(limitMs);
    this.#isOver = false;
    if (!this.#isServing) this.#serve();
  }

  /** Resolves when as many appends have ended as have begun by now, or after that time. */
  #appendsAnswered(limitMs: number): Promise<void> | undefined {
    const begun = this.#appends;
    if (this.#answered >= begun || limitMs <= 0) return undefined;
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        this.#onAnswered = undefined;
        resolve();
      };
      const timer = this.#env.timers.after(limitMs, end);
      this.#onAnswered = () => {
        if (this.#answered >= begun) end();
      };
    });
  }

  #wait(client: unknown): Promise<void> {
    return new Promise((resolve) => {
      const reads = this.#waiting.get(client);
      if (reads === undefined) this.#waiting.set(client, [resolve]);
      else reads.push(resolve);
      if (!this.#isServing) this.#serve();
    });
  }

  /** A timer for each read that may go on: between two timers it is known what the last one took. */
  #serve(): void {
    this.#isServing = this.#waiting.size > 0 && !this.#isOver;
    if (!this.#isServing) return;
    this.#env.timers.after(0, () => {
      // Those of the next turn are set before the work of this one, and so are due after it.
      this.#serve();
      this.#letGo();
    });
    for (let set = 1; set < READS_MAX; set++) this.#env.timers.after(0, () => this.#letGo());
  }

  #letGo(): void {
    const [next] = this.#waiting;
    if (next === undefined || !this.#hasTime()) return;
    const [client, reads] = next;
    const goOn = reads.shift();
    this.#waiting.delete(client);
    if (reads.length > 0) this.#waiting.set(client, reads);
    goOn?.();
  }
}
