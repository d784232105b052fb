/** Opens the store of a node's archive from its configuration. Each cluster has its own folder below `archive.url`. */
import { stat } from 'node:fs/promises';
import { join, parse, resolve, sep } from 'node:path';
import type { Logger } from '../base/env.ts';
import type { Metrics } from '../base/metrics.ts';
import type { Store } from '../base/store.ts';
import { UsageError } from '../base/usage-error.ts';
import { type Config, ConfigError, isBucketUrl } from '../config/config.ts';
import type { ArchiveStore } from '../node/index.ts';
import { LogError } from '../protocol/index.ts';
import { ArchiveFolder, type Notes } from '../stores/archive-folder.ts';
import { MeteredStore } from '../stores/metered-store.ts';

const BUCKET_READS_MAX = 32;
/** A mount that hangs keeps a thread of the pool for each call, and flushes need that pool. */
const FOLDER_CALLS_MAX = 2;
/** A mount point on which nothing is mounted belongs to the root file system, or to that of the data directory. */
const LOCAL_FOLDER = "archive.url is on this machine's own disk: if it names a mount point, nothing is mounted there";

export interface NodeArchiveParts {
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Replaces the configured store in a cluster within one process. */
  readonly simulated: Store | undefined;
}

interface Place {
  readonly isFolder: boolean;
  open(clusterId: string, notes: Notes): Store;
}

export class NodeArchive {
  readonly #place: Place;
  readonly #metrics: Metrics;
  #store: Store | undefined;
  #isClosed = false;

  /**
   * Does not touch the store, so a node also starts while its store is away.
   * @returns undefined if the node has no archive. @throws ConfigError
   */
  static async of(config: Config, { logger, metrics, simulated }: NodeArchiveParts): Promise<NodeArchive | undefined> {
    const { url } = config.archive;
    if (simulated !== undefined) return new NodeArchive({ isFolder: false, open: () => simulated }, metrics);
    if (url === undefined) return undefined;
    const place = isBucketUrl(url) ? await bucketOf(url, config, logger) : folderOf(resolve(url), config, logger);
    return new NodeArchive(place, metrics);
  }

  private constructor(place: Place, metrics: Metrics) {
    this.#place = place;
    this.#metrics = metrics;
  }

  /** What the broker needs, once the data directory is open. */
  storeWith(notes: Notes): ArchiveStore {
    const { isFolder } = this.#place;
    const open = (clusterId: string): Store => {
      const callsMax = isFolder ? FOLDER_CALLS_MAX : Number.POSITIVE_INFINITY;
      this.#store ??= new MeteredStore(this.#place.open(clusterId, notes), this.#metrics, callsMax);
      if (this.#isClosed) void this.#store.close();
      return this.#store;
    };
    return { open, requestsMax: isFolder ? FOLDER_CALLS_MAX : BUCKET_READS_MAX };
  }

  /** Fails the calls in flight, and waits for none of them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#store?.close();
  }
}

/** Compares paths as text, because resolving a link could hang on the mount. */
function folderOf(folder: string, { storage, dataDir }: Config, logger: Logger): Place {
  if (storage === 'disk' && join(folder, sep).startsWith(join(resolve(dataDir), sep))) {
    const why = 'so its records would be lost with this disk. Use a bucket, or a folder that all nodes share';
    throw new ConfigError([`archive.url (${folder}) is inside dataDir, ${why}`]);
  }
  const warnIfLocal = async (): Promise<void> => {
    const ownPaths = [parse(process.execPath).root, ...(storage === 'disk' ? [dataDir] : [])];
    const { dev } = await stat(folder);
    const ownDisks = await Promise.all(ownPaths.map((path) => stat(path)));
    if (ownDisks.some((disk) => disk.dev === dev)) logger.warn({ archive: folder }, LOCAL_FOLDER);
  };
  return { isFolder: true, open: (clusterId, notes) => new ArchiveFolder(join(folder, clusterId), notes, warnIfLocal) };
}

async function bucketOf(url: string, { archive }: Config, logger: Logger): Promise<Place> {
  const { archiveBucketOf } = await import('../stores/s3/archive.ts');
  try {
    const open = archiveBucketOf(url, archive, {
      env: process.env,
      nameOf: (option) => `archive.${option}`,
      warn: (line) => logger.warn({}, line),
      onUnreadableKeys: (err) => logger.warn({ err }, 'cannot read the keys of the archive yet'),
    });
    return { isFolder: false, open };
  } catch (cause) {
    if (!(cause instanceof UsageError || cause instanceof LogError)) throw cause;
    throw new ConfigError([`archive: ${cause.message}`], { cause });
  }
}
