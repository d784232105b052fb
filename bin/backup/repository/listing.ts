/** Lists the files of a repository by number, and finds its newest manifest. */
import type { Store, StoredObject } from '../store.ts';
import { type FileName, type Manifest, type Point, parseName, prefixOf, readManifest } from './manifest.ts';

export type DataFile = StoredObject & FileName;

export interface Entry {
  /** The size of the manifest, if there is one. */
  manifestBytes: number | undefined;
  /** There are several if an attempt was interrupted, or was overtaken by another writer. */
  readonly files: DataFile[];
}

export interface Listing {
  /** In ascending order. */
  readonly entries: ReadonlyMap<number, Entry>;
  /** The highest number that was committed, or 0. */
  readonly head: number;
  /** The newest manifest that can be read. */
  readonly newest: Manifest | undefined;
  /** Names the manifest of `head` if that cannot be read. */
  readonly problem: string | undefined;
}

const AFTER_ALL = 'logdrive-:';

/** @param from Lists only the files from this number on, unless that has no readable manifest at its end. */
export async function listRepository(store: Store, from = 0): Promise<Listing> {
  // A writer may add a manifest and remove this one between the list and the read, so a problem has to show twice.
  for (let failed: number | undefined, start = from; ; start = 0) {
    const entries = await listEntries(store, start);
    let head = 0;
    // A data file is begun only when the manifest before it exists.
    for (const [number, { manifestBytes }] of entries) head = manifestBytes === undefined ? number - 1 : number;
    if (head === 0 && start === 0) return { entries, head, newest: undefined, problem: undefined };
    if (head === 0) continue;
    const found = await readManifest(store, head, entries.get(head)?.manifestBytes);
    if (typeof found !== 'string') return { entries, head, newest: found, problem: undefined };
    if (failed === head) return { entries, head, newest: await newestReadable(store, entries), problem: found };
    failed = head;
  }
}

async function listEntries(store: Store, from: number): Promise<ReadonlyMap<number, Entry>> {
  const entries = new Map<number, Entry>();
  for await (const object of store.list(prefixOf(from))) {
    if (object.name > AFTER_ALL) break;
    const name = parseName(object.name);
    if (name === undefined || name.number === 0) continue;
    const entry = entries.get(name.number) ?? { manifestBytes: undefined, files: [] };
    entries.set(name.number, entry);
    if (name.kind === 'json') entry.manifestBytes = object.bytes;
    else entry.files.push({ ...object, ...name });
  }
  return entries;
}

async function newestReadable(store: Store, entries: Listing['entries']): Promise<Manifest | undefined> {
  for (const [number, { manifestBytes }] of [...entries].reverse()) {
    const found = manifestBytes === undefined ? undefined : await readManifest(store, number, manifestBytes);
    if (typeof found === 'object') return found;
  }
  return undefined;
}

/** Reads the manifest of a listed number. See readManifest(). */
export function manifestIn(store: Store, { entries }: Listing, number: number): Promise<Manifest | string> {
  return readManifest(store, number, entries.get(number)?.manifestBytes);
}

/** What a list of the whole repository shows to be wrong with the data file of a recovery point. */
export function fileProblem(store: Store, { entries }: Listing, { file, bytes }: Point): string | undefined {
  const found = entries.get(parseName(file)!.number)?.files.find(({ name }) => name === file);
  if (found === undefined) return `${store.location}${file} is missing`;
  return found.bytes === bytes ? undefined : `${store.location}${file} has ${found.bytes} bytes instead of ${bytes}`;
}

/** The whole numbers from `first` to `last`. */
export function* numbersIn(first: number, last: number): Generator<number> {
  for (let number = first; number <= last; number++) yield number;
}
