/**
 * Decides when a connection may read the rest of a request. The connection reserves the request's size, and pauses
 * until that fits. Closing it instead would let producers evict each other forever, and repeat their records.
 *
 * A size class never reserves more than its capacity. Together, the classes stay below NODE_HALF_SENT_BYTES_MAX, which
 * still counts every byte. A request that makes no progress loses its reservation to one that waits.
 *
 * The requests for a stuck partition keep their reservations, and can fill a class. A class therefore has spare
 * capacity, in which each topic can have one request that skips the queue.
 */
import assert from 'node:assert';
import type { TimerHandle, Timers } from '../../../base/env.ts';
import { ORDINARY_REQUEST_BYTES_MAX, REQUEST_BYTES_MAX } from './buffers.ts';

/** Time is counted in ticks, so that a pause of the node is not blamed on a client. */
const TICK_MS = 250;
const MiB = 1024 * 1024;

interface SizeClassRules {
  readonly requestBytesMax: number;
  readonly capacityBytes: number;
  readonly spareBytes: number;
  readonly idleTicksMax: number;
  /**
   * Whether a sender that loses its reservation is disconnected. If so, each MiB that arrives counts as progress.
   * Otherwise a slow sender gives way like a stalled sender, and continues without a reservation.
   */
  readonly evicts: boolean;
}

/** A request takes the first class that allows its size, so that a few large requests hold up no small requests. */
const SIZE_CLASSES: readonly SizeClassRules[] = [
  // By default, Java's client and librdkafka send about 1 MiB at most.
  { requestBytesMax: 2 * MiB, capacityBytes: 48 * MiB, spareBytes: 16 * MiB, idleTicksMax: 2, evicts: false },
  {
    requestBytesMax: ORDINARY_REQUEST_BYTES_MAX,
    capacityBytes: 32 * MiB,
    spareBytes: 32 * MiB,
    idleTicksMax: 2,
    evicts: false,
  },
  {
    requestBytesMax: REQUEST_BYTES_MAX,
    capacityBytes: REQUEST_BYTES_MAX,
    spareBytes: 0,
    idleTicksMax: 20,
    evicts: true,
  },
];

export interface Sender {
  /** The first topic of a Produce request. */
  readonly topic: string | undefined;
  /** All bytes that the connection has received so far. */
  receivedBytes(): number;
  /** The connection waits for the node to store its records, which counts as progress. */
  isAppending(): boolean;
  /** Closes the connection if the request is still incomplete. */
  evict(): void;
}

export interface Reservation {
  /** Resolves when the connection may read the request. */
  readonly granted: Promise<void>;
  isWaiting(): boolean;
  /** Ends the reservation, or the wait for it. */
  release(): void;
}

interface Claim {
  readonly bytes: number;
  readonly sender: Sender;
  readonly grant: () => void;
}

export class RequestBudget {
  readonly #classes: readonly SizeClass[];

  constructor(timers: Timers) {
    this.#classes = SIZE_CLASSES.map((rules) => new SizeClass(timers, rules));
  }

  reserve(bytes: number, sender: Sender): Reservation {
    return this.#classes.find((each) => each.allows(bytes))!.reserve(bytes, sender);
  }
}

class SizeClass {
  readonly #timers: Timers;
  readonly #rules: SizeClassRules;
  readonly #waiting: Claim[] = [];
  /** The granted claims, with the timers that check their progress. */
  readonly #granted = new Map<Claim, TimerHandle>();
  /** The granted claims that use the spare capacity, by topic. */
  readonly #spares = new Map<string | undefined, Claim>();
  #spareBytes = 0;
  #reservedBytes = 0;
  #isNewestNext = false;

  constructor(timers: Timers, rules: SizeClassRules) {
    this.#timers = timers;
    this.#rules = rules;
  }

  allows(bytes: number): boolean {
    return bytes <= this.#rules.requestBytesMax;
  }

  reserve(bytes: number, sender: Sender): Reservation {
    assert(bytes <= this.#rules.capacityBytes, 'a request fits into its empty class');
    let claim: Claim;
    const granted = new Promise<void>((grant) => {
      claim = { bytes, sender, grant };
      this.#waiting.push(claim);
    });
    this.#grantWaiting();
    return { granted, isWaiting: () => this.#waiting.includes(claim), release: () => this.#release(claim) };
  }

  #grantWaiting(): void {
    this.#grantInTurn();
    for (const claim of [...this.#waiting]) {
      if (this.#spares.has(claim.sender.topic) || this.#spareBytes + claim.bytes > this.#rules.spareBytes) continue;
      this.#spares.set(claim.sender.topic, claim);
      this.#spareBytes += claim.bytes;
      this.#grant(claim);
    }
  }

  /** The oldest and the newest claim take turns. In a long queue, the oldest client is always about to time out. */
  #grantInTurn(): void {
    while (this.#waiting.length > 0) {
      const at = this.#isNewestNext ? this.#waiting.length - 1 : 0;
      const claim = this.#waiting[at]!;
      if (this.#reservedBytes + claim.bytes > this.#rules.capacityBytes) return;
      this.#isNewestNext = !this.#isNewestNext;
      this.#reservedBytes += claim.bytes;
      this.#grant(claim);
    }
  }

  #grant(claim: Claim): void {
    this.#waiting.splice(this.#waiting.indexOf(claim), 1);
    this.#granted.set(claim, this.#watch(claim));
    claim.grant();
  }

  #watch(claim: Claim): TimerHandle {
    const { sender } = claim;
    let receivedBytes = sender.receivedBytes();
    let idleTicks = 0;
    return this.#timers.every(TICK_MS, () => {
      idleTicks += 1;
      if (sender.isAppending() || (this.#rules.evicts && sender.receivedBytes() - receivedBytes >= MiB)) {
        receivedBytes = sender.receivedBytes();
        idleTicks = 0;
      }
      if (idleTicks < this.#rules.idleTicksMax || this.#waiting.length === 0) return;
      if (this.#rules.evicts) sender.evict();
      this.#release(claim);
    });
  }

  #release(claim: Claim): void {
    const at = this.#waiting.indexOf(claim);
    if (at >= 0) this.#waiting.splice(at, 1);
    this.#granted.get(claim)?.cancel();
    const wasGranted = this.#granted.delete(claim);
    if (this.#spares.get(claim.sender.topic) === claim) {
      this.#spares.delete(claim.sender.topic);
      this.#spareBytes -= claim.bytes;
    } else if (wasGranted) this.#reservedBytes -= claim.bytes;
    assert(
      this.#granted.size > 0 || this.#reservedBytes + this.#spareBytes === 0,
      'an empty class has nothing reserved',
    );
    this.#grantWaiting();
  }
}
