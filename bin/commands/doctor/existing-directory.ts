import { statSync } from 'node:fs';
import { dirname } from 'node:path';
import { UsageError } from '../../../src/base/usage-error.ts';

/** The directory, or its closest existing parent: a node creates its data directory at the first start. */
export function existingPartOf(path: string): string {
  const found = statSync(path, { throwIfNoEntry: false });
  if (found === undefined) return existingPartOf(dirname(path));
  if (!found.isDirectory()) throw new UsageError(`${path} is not a directory`);
  return path;
}
