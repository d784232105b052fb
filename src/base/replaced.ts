/** Read-modify-write of settings that others may change concurrently. */
import { LogError } from '../protocol/index.ts';

/** Returns undefined if a concurrent change won, in which case nothing was replaced. */
export async function unlessChanged<T>(change: Promise<T>): Promise<T | undefined> {
  try {
    return await change;
  } catch (error) {
    if (LogError.is(error) && error.code === 'VERSION_CONFLICT') return undefined;
    throw error;
  }
}

/** @param change Reads the settings and replaces the version that it read. It is retried after each conflict. */
export async function untilUnchanged<T extends object>(change: () => Promise<T>): Promise<T> {
  for (;;) {
    const changed = await unlessChanged(change());
    if (changed !== undefined) return changed;
  }
}
