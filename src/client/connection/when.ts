/** When records are to be appended: after a delay, or at a time, in ms since the epoch. */
export interface When {
  readonly delayMs: number;
  readonly atMs?: number | undefined;
  /** `key`: the keys chose the partition, and choose again when the records are due. `explicit`: the caller did. */
  readonly routing?: string | undefined;
}
