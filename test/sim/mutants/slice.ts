const DAY_MS = 86_400_000;

/** At most `size` items, chosen by the UTC date. Consecutive days have every item once before any repeats. */
export function sliceOfDay<T>(items: readonly T[], size: number, nowMs: number): T[] {
  const days = Math.ceil(items.length / size);
  return items.filter((_, at) => at % days === Math.floor(nowMs / DAY_MS) % days);
}
