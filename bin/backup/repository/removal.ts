/**
 * Decides which chains expire, and removes the files that no recovery point needs. A file is removed only for a reason
 * that can never end, so a removal may be interrupted, repeated, or take effect an hour late:
 *
 * - Its number is below the `keptFrom` of a committed manifest.
 * - The manifest with its number is committed, and names another file.
 * - It is partial. If its writer still runs, that fails before it commits a manifest.
 */
import { concurrently } from '../../copy/concurrently.ts';
import type { PartialObject, Store } from '../store.ts';
import { type Listing, manifestIn } from './listing.ts';
import { manifestName, parseName } from './manifest.ts';
import { hasPoint } from './points.ts';

const MARGIN_MS_MAX = 86_400_000;
/** This many attempts at the next recovery point may belong to other writers. Older ones count as abandoned. */
const ATTEMPTS_KEPT = 3;

/**
 * The number of the last full backup that ended before the period to keep, so that every time within that period has a
 * recovery point. The period is extended by a tenth, up to a day, which lets a restore of its oldest point finish.
 */
export async function firstToKeep(store: Store, listing: Listing, keepMs: number, nowMs: number): Promise<number> {
  const keptFrom = listing.newest?.keptFrom ?? 1;
  const beforeMs = nowMs - keepMs - Math.min(MARGIN_MS_MAX, keepMs / 10);
  for (const [number, startMs] of cautiousStarts(listing, nowMs).toReversed()) {
    if (number <= keptFrom) break;
    const { files } = listing.entries.get(number)!;
    if (number > listing.head || startMs > beforeMs || !files.some(({ kind }) => kind === 'full')) continue;
    const manifest = await manifestIn(store, listing, number);
    if (!hasPoint(manifest)) continue;
    const { chain, endedAtMs, file, bytes } = manifest.point;
    const isPresent = files.some((each) => each.name === file && each.bytes === bytes);
    if (chain.number === number && endedAtMs <= beforeMs && isPresent) return number;
  }
  return keptFrom;
}

/**
 * When each backup began, corrected so that a wrong clock makes none look older than it is. A backup counts as no older
 * than those before it, and a time in the future is ignored. The longest gap, up to now, may be a jump of the clock, so
 * it counts only as much as the second longest.
 */
function cautiousStarts({ entries }: Listing, nowMs: number): readonly (readonly [number: number, startMs: number])[] {
  const starts: [number: number, startMs: number][] = [];
  for (const [number, { files }] of entries) {
    const times = files.map(({ takenAtMs }) => takenAtMs).filter((ms) => ms <= nowMs);
    if (times.length > 0) starts.push([number, Math.max(...times, starts.at(-1)?.[1] ?? 0)]);
  }
  const gaps = starts.map(([, startMs], at) => (starts[at + 1]?.[1] ?? nowMs) - startMs);
  const [longestMs = 0, secondMs = 0] = gaps.toSorted((a, b) => b - a);
  for (const start of starts.slice(0, gaps.indexOf(longestMs) + 1)) start[1] += longestMs - secondMs;
  return starts;
}

/** @returns the number of bytes that were removed. */
export async function removeUnneeded(store: Store, listing: Listing, keptFrom: number, head: number): Promise<number> {
  let removed = 0;
  await concurrently(listing.entries, async ([number, { manifestBytes, files }]) => {
    let unneeded = files;
    if (number >= keptFrom) {
      // A single file beside a manifest is nearly always its own, and otherwise stays until it expires.
      const isPlain = files.length === 1 && manifestBytes !== undefined;
      if (number > head || files.length === 0 || isPlain) return;
      const manifest = await manifestIn(store, listing, number);
      unneeded = typeof manifest === 'string' ? [] : files.filter(({ name }) => name !== manifest.point?.file);
    } else if (manifestBytes !== undefined) {
      await store.remove(manifestName(number));
      removed += manifestBytes;
    }
    for (const { name, bytes } of unneeded) {
      await store.remove(name);
      removed += bytes;
    }
  });
  return removed;
}

/** Removes the partial files that can no longer become a recovery point, and all but the last few that can. */
export async function removeAbandoned(store: Store, head: number): Promise<void> {
  const [abandoned, open]: [PartialObject[], PartialObject[]] = [[], []];
  for await (const partial of store.listPartial()) {
    const { number } = parseName(partial.name) ?? {};
    if (number !== undefined && number <= head + 1) (number <= head ? abandoned : open).push(partial);
  }
  const older = open.sort((a, b) => (a.name < b.name ? 1 : -1)).slice(ATTEMPTS_KEPT);
  await concurrently([...abandoned, ...older], (partial) => partial.remove());
}
