export interface Turn<S> {
  readonly side: S;
  /** Counts from 0, including the warm-up rounds. */
  readonly repeat: number;
  readonly isCounted: boolean;
}

/** Gives each side one turn per round. The order is reversed after each round, so that no side always goes first. */
export function* turns<S>(sides: readonly S[], repeats: number, warmUps = 1): Generator<Turn<S>> {
  for (let repeat = 0; repeat < warmUps + repeats; repeat++) {
    for (const side of repeat % 2 === 0 ? sides : [...sides].reverse())
      yield { side, repeat, isCounted: repeat >= warmUps };
  }
}
