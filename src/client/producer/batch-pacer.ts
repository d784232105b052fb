/**
 * Spreads the small batches of one partition over a long round trip, so that a record does not wait for the ack of the
 * previous batch. Sent as early as possible, the batches in flight would leave together and then block the next ones.
 */

/** A round trip that is too short for steps of this length is not worth more batches. */
const STEP_MS_MIN = 1;
/** How fast the estimate of the round trip may rise, per ack. */
const RISE = 1.02;

export class BatchPacer {
  readonly #maxInFlight: number;
  /** The recent minimum. It leaves out the time in queues, which more batches would only lengthen. */
  #roundTripMs: number | undefined;
  #sealedMs = Number.NEGATIVE_INFINITY;

  constructor(maxInFlight: number) {
    this.#maxInFlight = maxInFlight;
  }

  sealed(nowMs: number): void {
    this.#sealedMs = nowMs;
  }

  acked(tookMs: number): void {
    this.#roundTripMs = Math.min(tookMs, RISE * Math.max(STEP_MS_MIN, this.#roundTripMs ?? tookMs));
  }

  /** How long the next batch waits beside those in flight. Undefined if it waits for an ack. */
  delayMs(inFlight: number, nowMs: number): number | undefined {
    // One step more than there are batches in flight favors records that arrive at irregular intervals.
    const stepMs = (this.#roundTripMs ?? 0) / (this.#maxInFlight + 1);
    if (stepMs < STEP_MS_MIN || inFlight >= this.#maxInFlight) return undefined;
    // Timers have whole milliseconds.
    return Math.max(0, Math.floor(this.#sealedMs + stepMs - nowMs));
  }
}
