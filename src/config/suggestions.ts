/** Suggestions for mistyped names of keys, flags and commands. */
import { distance } from 'fastest-levenshtein';

/** `; did you mean NAME?` for an unknown name; empty if no known name is similar. */
export function suggestion(name: string, known: Iterable<string>, prefix: string): string {
  const similar = closest(name, known);
  return similar === undefined ? '' : `; did you mean ${prefix}${similar}?`;
}

/** The known name that is most similar to `name`; undefined if more than a third of it, or two letters, differ. */
export function closest(name: string, known: Iterable<string>): string | undefined {
  let best: string | undefined;
  let fewestTypos = Math.min(2, Math.max(1, Math.floor(name.length / 3))) + 1;
  for (const candidate of known) {
    const typos = countTypos(name.toLowerCase(), candidate.toLowerCase());
    if (typos < fewestTypos) {
      best = candidate;
      fewestTypos = typos;
    }
  }
  return best;
}

/** Swapped letters are two edits, but one typing error. */
function countTypos(typed: string, meant: string): number {
  const edits = distance(typed, meant);
  const isSwap = edits === 2 && [...typed].sort().join('') === [...meant].sort().join('');
  return isSwap ? 1 : edits;
}
