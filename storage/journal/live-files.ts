/**
 * The files of the journal, and their list in the identity. A file is durable before it is listed, and listed before it
 * gets a record. It leaves the list before it is removed. So a listed file that is missing is damage, and an unlisted
 * one is a leftover. Changes must not overlap.
 */
import { joinPath } from '../disk/disk.ts';
import { isTransient } from '../disk/errors.ts';
import type { ListedJournalFile } from '../log/identity.ts';
import type { ByteCount, GroupId, LogIndex } from '../types.ts';
import type { WriteTarget } from './block-writer.ts';
import { FILE_BYTES_MAX, generationOf, JournalFile, type JournalScan, journalName } from './journal-file.ts';
import type { JournalHome } from './options.ts';

/** The largest share of a disk for one file. The reserve, at 1 %, then covers the write-back of two. */
const DISK_FRACTION_MAX = 1 / 400;
/** A file is created only while the disk has room for this many. */
const FREE_FILES_MIN = 8;

export interface LiveFile {
  readonly path: string;
  /** The logs that may have records in the file, each with a committed entry that all these records follow, or 0. */
  readonly groups: Map<GroupId, LogIndex>;
  /** The file has bad bytes, which may belong to any log. */
  readonly isDamaged?: boolean;
  listed: ListedJournalFile;
  /** The handle, if this process created the file. */
  file?: JournalFile;
}

export class LiveFiles {
  readonly #home: JournalHome;
  #files: readonly LiveFile[] = [];
  #generation = 0;

  constructor(home: JournalHome) {
    this.#home = home;
  }

  /** The files, oldest first. A file whose creation or removal failed stays here until it is released. */
  get all(): readonly LiveFile[] {
    return this.#files;
  }

  /** The files that may contain bytes of a log, except for entries that follow the committed entry `upTo`. */
  holding(groupId: GroupId, upTo: LogIndex = Number.POSITIVE_INFINITY): LiveFile[] {
    return this.#files.filter(({ groups, isDamaged }) => isDamaged || (groups.get(groupId) ?? upTo) < upTo);
  }

  /** Takes over the listed files of the last process, and removes its leftovers. */
  async inherit(scans: readonly JournalScan[]): Promise<void> {
    const { disk, path: directory } = this.#home;
    this.#files = scans.map(({ path, listed, blocks, damagedAt }) => {
      const groups = new Map(
        blocks.flatMap(({ records }) => records.map(({ groupId }): [GroupId, LogIndex] => [groupId, 0])),
      );
      return { path, listed, groups, isDamaged: damagedAt !== undefined || listed.intactBytes !== undefined };
    });
    this.#generation = scans.at(-1)?.listed.generation ?? 0;
    const found = (await disk.list(directory)).filter(({ name }) => generationOf(name) !== undefined);
    const paths = found.map(({ name }) => joinPath(directory, name));
    // The last process may have left the list in the page cache, or different in the two copies.
    if (paths.length > 0) await this.#tryStoreList();
    await this.#remove(paths.filter((path) => !scans.some((scan) => scan.path === path)));
  }

  /** Records how much of each inherited file is intact, so that the same damage raises no doubt at the next start. */
  async acceptDamage(scans: readonly JournalScan[]): Promise<void> {
    for (const [at, { listed, intactBytes }] of scans.entries()) this.#files[at]!.listed = { ...listed, intactBytes };
    await this.#tryStoreList();
  }

  async #tryStoreList(): Promise<void> {
    try {
      await this.#storeList(this.#files);
    } catch (error) {
      // The logs must open on a disk that refuses writes. An outdated list can only raise a needless doubt.
      if (!isTransient(error)) throw error;
    }
  }

  /** Creates and lists the next file. Returns undefined when the disk has too little space. */
  async create(seed: number, wantedBytes: ByteCount | undefined): Promise<WriteTarget | undefined> {
    const { disk, path: directory } = this.#home;
    // Unknown free space counts as none. The node's own check of the disk reports the error.
    const space = await disk.space(directory).catch(() => ({ freeBytes: 0, totalBytes: 0 }));
    const fileBytes = Math.min(wantedBytes ?? space.totalBytes * DISK_FRACTION_MAX, FILE_BYTES_MAX);
    if (space.freeBytes <= FREE_FILES_MIN * fileBytes) return undefined;
    const generation = ++this.#generation;
    const path = joinPath(directory, journalName(generation));
    try {
      const file = new JournalFile(await disk.open(path, 'create', 'durable-writes'), seed);
      const groups = new Map<GroupId, LogIndex>();
      this.#files = [...this.#files, { path, listed: { generation, seed }, groups, file }];
      await file.append([], 'pool');
      await disk.syncDirectory(directory);
      await this.#storeList(this.#files);
      return { file, fileBytes, groups };
    } catch (error) {
      if (isTransient(error)) return undefined;
      throw error;
    }
  }

  /** Removes files that no log needs any more. */
  async release(old: readonly LiveFile[]): Promise<void> {
    const kept = this.#files.filter((file) => !old.includes(file));
    for (const { file } of old) await file?.close();
    await this.#storeList(kept);
    await this.#remove(old.map(({ path }) => path));
    this.#files = kept;
  }

  async close(): Promise<void> {
    for (const { file } of this.#files) await file?.close();
  }

  #storeList(files: readonly LiveFile[]): Promise<void> {
    return this.#home.storeList(files.map(({ listed }) => listed));
  }

  async #remove(paths: readonly string[]): Promise<void> {
    const { disk, path: directory } = this.#home;
    for (const path of paths) if ((await disk.stat(path)) !== undefined) await disk.remove(path);
    if (paths.length > 0) await disk.syncDirectory(directory);
  }
}
