/** The settings of a queue that make its leader read the keys of jobs. */

export interface KeyRules {
  readonly isOrdered: boolean;
  /** How many records of a key may be leased at a time. 0 means no limit. */
  readonly perKey: number;
  /** How many records of a key may be dispatched per second. */
  readonly ratePerKey?: number | undefined;
  /** The keys take no turns, because the queue has no key setting. */
  readonly isInLogOrder?: boolean;
}
