/**
 * Frees a librdkafka that waits for its coordinator at the address of a dead node.
 *
 * On the shared port, the coordinator is always broker 0, whose address changes unless there is a load balancer.
 * librdkafka takes a new address only with a new id, or after COORDINATOR_NOT_AVAILABLE. While it cannot connect, it
 * asks every second. So a series of equal questions gets that error now and then. Each error also ends an attempt to
 * connect, so the intervals double, and a slow link eventually has enough time.
 */

/** A client that connects in the usual time asks less often. */
const FIRST_REFUSED_QUESTION = 4;
/** A longer pause ends a series. */
const PAUSE_MS_MAX = 10_000;

/** The latest series of FindCoordinator requests on one connection. */
export class CoordinatorSearch {
  #key: string | undefined;
  #askedMs = 0;
  #questions = 0;
  #nextRefused = FIRST_REFUSED_QUESTION;

  /** Counts a question, and returns whether it has to be refused. */
  mustRefuse(key: string, nowMs: number): boolean {
    if (key !== this.#key || nowMs - this.#askedMs > PAUSE_MS_MAX) {
      this.#questions = 0;
      this.#nextRefused = FIRST_REFUSED_QUESTION;
    }
    this.#key = key;
    this.#askedMs = nowMs;
    this.#questions += 1;
    if (this.#questions < this.#nextRefused) return false;
    this.#nextRefused *= 2;
    return true;
  }
}
