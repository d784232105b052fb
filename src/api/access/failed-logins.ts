/**
 * Throttles callers that guess tokens. From the tenth failed login of an address within a minute, the responses to
 * failed logins are delayed and rate limited. A valid token is accepted at once, even from the same address.
 */
import type { Clock } from '../../base/env.ts';

/** Failed logins of an address within WINDOW_MS that are answered at once. */
const PROMPT_ANSWERS = 9;
const WINDOW_MS = 60_000;
/** The delay of a response, and how many responses per address are sent in that time. Further ones wait longer. */
const DELAY_MS = 1_000;
const DELAYED_MAX = 32;
/** The longest delay, which is the time that a connection may stay unauthenticated. */
const DELAY_MS_MAX = 5_000;
/** How many addresses are tracked. The one that failed least recently is evicted first. */
const ADDRESSES_MAX = 10_000;

export class FailedLogins {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** When the latest answers to each address were sent, or will be. */
  readonly #answersMs = new Map<string, number[]>();

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /**
   * Counts a failed login.
   * @param address host:port of the caller.
   * @returns the delay of the response in ms, or undefined if too many are delayed and this one gets OVERLOADED.
   */
  add(address: string): number | undefined {
    const nowMs = this.#clock.monotonicMs();
    const network = networkOf(address);
    const answers = this.#answersMs.get(network) ?? [];
    // Reinserting the key keeps the map ordered by the latest failure.
    this.#answersMs.delete(network);
    this.#answersMs.set(network, answers);
    if (this.#answersMs.size > ADDRESSES_MAX) this.#answersMs.delete(this.#answersMs.keys().next().value!);
    const isPrompt = (answers.at(-PROMPT_ANSWERS) ?? Number.NEGATIVE_INFINITY) <= nowMs - WINDOW_MS;
    const slotMs = (answers.at(-DELAYED_MAX) ?? Number.NEGATIVE_INFINITY) + DELAY_MS;
    const answerMs = isPrompt ? nowMs : Math.max(nowMs + DELAY_MS, slotMs);
    if (answerMs > nowMs + DELAY_MS_MAX) return undefined;
    answers.push(answerMs);
    if (answers.length > DELAYED_MAX) answers.shift();
    return answerMs - nowMs;
  }
}

/** Returns the host, or the /64 prefix for IPv6, because a caller usually controls that whole network. */
function networkOf(address: string): string {
  const host = address.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
  if (!host.includes(':')) return host;
  const [head = [], tail = []] = host.split('::').map((part) => (part === '' ? [] : part.split(':')));
  const zeros = Array.from({ length: 8 - head.length - tail.length }, () => '0');
  return [...head, ...zeros, ...tail].slice(0, 4).join(':');
}
