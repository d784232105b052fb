/**
 * Returns the first position from `low` up to `high` that passes a test, or `high` if none does. Every later position
 * must pass the test too.
 */
export function firstWhere(low: number, high: number, passes: (position: number) => boolean): number {
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (passes(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}
