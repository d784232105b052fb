/**
 * Small files that are replaced whole: written to '<name>.new', flushed, renamed over the old file, directory flushed.
 * After a crash there is the old content or the new, and perhaps a leftover '<name>.new', which the next replacement
 * removes.
 *
 * A two-copy file contains its envelope twice, in different pages, so that one damaged byte or page does not lose it.
 * The copies are half the file apart, and a reader uses an intact one.
 */
import { type Disk, type File, joinPath, PAGE_BYTES } from './disk.ts';
import { decodeEnvelope, type EnvelopeKind, encodeEnvelope } from './envelope.ts';
import { isStorageError } from './errors.ts';
import { readAroundBadPages } from './file-window.ts';

const TEMPORARY_SUFFIX = '.new';

export function isTemporary(name: string): boolean {
  return name.endsWith(TEMPORARY_SUFFIX);
}

export function temporaryOf(path: string): string {
  return path + TEMPORARY_SUFFIX;
}

export function replaceFile(
  disk: Disk,
  directory: string,
  name: string,
  chunks: readonly Uint8Array[],
  sync?: () => Promise<void>,
): Promise<void> {
  return replaceFileBy(disk, directory, name, (file) => file.write(0, chunks), sync);
}

/**
 * Like replaceFile(), for a file that is too large for one write.
 * @param write May write the file in any order, with any number of writes.
 * @param sync Flushes the directory, for example together with other changes.
 */
export async function replaceFileBy(
  disk: Disk,
  directory: string,
  name: string,
  write: (file: File) => Promise<void>,
  sync: () => Promise<void> = () => disk.syncDirectory(directory),
): Promise<void> {
  const path = joinPath(directory, name);
  const temporary = temporaryOf(path);
  if ((await disk.stat(temporary)) !== undefined) await disk.remove(temporary);
  const file = await disk.open(temporary, 'create');
  try {
    await write(file);
    await file.flush();
  } catch (error) {
    // Release the space of a file that did not fit.
    if (isStorageError(error, 'FULL')) await disk.remove(temporary);
    throw error;
  } finally {
    await file.close();
  }
  // The file must be flushed before it gets its name. The name is durable when the directory is flushed.
  await disk.rename(temporary, path);
  await sync();
}

export async function readWhole(disk: Disk, path: string): Promise<Uint8Array> {
  const file = await disk.open(path, 'read');
  try {
    return await readAroundBadPages(file, new Uint8Array(await file.bytes()));
  } finally {
    await file.close();
  }
}

export function encodeTwoCopies(kind: EnvelopeKind, body: Uint8Array): Uint8Array {
  const copy = encodeEnvelope(kind, body);
  const half = Math.ceil(copy.length / PAGE_BYTES) * PAGE_BYTES;
  const bytes = new Uint8Array(half * 2);
  bytes.set(copy, 0);
  bytes.set(copy, half);
  return bytes;
}

/** The body of a two-copy file, and whether both copies are intact; undefined when neither is. */
export function decodeTwoCopies(
  kind: EnvelopeKind,
  bytes: Uint8Array,
  file: string,
): { readonly body: Uint8Array; readonly isWhole: boolean } | undefined {
  const half = Math.floor(bytes.length / 2);
  const copies = [decodeEnvelope(kind, bytes, file), decodeEnvelope(kind, bytes.subarray(half), file)];
  const body = copies[0] ?? copies[1];
  return body === undefined ? undefined : { body, isWhole: copies.every((copy) => copy !== undefined) };
}
