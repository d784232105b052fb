/** Opens the `<location>` of an `archive` command: the folder of one cluster below `archive.url`. */
import { basename, resolve } from 'node:path';
import { claimsIn } from '../../../src/base/archive-claims.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { LogError } from '../../../src/protocol/index.ts';
import {
  type FoundPartition,
  type ListedPartition,
  listPartitions,
  withHeads,
} from '../../../src/tools/archive/contents.ts';
import type { Flags, Invocation } from '../../cli/command.ts';
import { openStore } from '../snapshot/open-store.ts';

export type OpenStore = Awaited<ReturnType<typeof openStore>>;

const CLUSTER_ID = /^[0-9a-f]{32}$/;

export const TOPIC_ID_FLAG: Flags[string] = {
  kind: 'text',
  description: 'The id of the topic, if `archive ls` shows several topics of that name.',
  placeholder: 'ID',
};

export async function withStore(invocation: Invocation, use: (store: OpenStore) => Promise<void>): Promise<void> {
  const store = await openStore(invocation.argument('location'), invocation);
  try {
    await use(store);
  } finally {
    await store.close();
  }
}

/** Returns no partition only if nodes have claimed the store. @throws UsageError, LogError NOT_FOUND */
export async function listingOf(store: OpenStore): Promise<readonly ListedPartition[]> {
  const partitions = await listPartitions(store);
  if (partitions.length === 0 && (await claimsIn(store)).length === 0) throw await noArchive(store, 'archived records');
  return partitions;
}

/** Like listingOf(), but also reads one index per partition. */
export async function partitionsIn(store: OpenStore): Promise<readonly FoundPartition[]> {
  return await withHeads(store, await listingOf(store));
}

/** Objects do not name their cluster, so only the name of their folder does. @throws UsageError */
export function clusterIdOf({ location }: OpenStore): string {
  const name = folderNameOf(location);
  if (CLUSTER_ID.test(name)) return name;
  throw new UsageError(`${location} must be named after the id of its cluster, as it is below archive.url`);
}

/** @throws UsageError, which lists the clusters if the location is their common folder. */
export async function expectClusterFolder(store: OpenStore): Promise<void> {
  if (!CLUSTER_ID.test(folderNameOf(store.location))) await listingOf(store);
  clusterIdOf(store);
}

function folderNameOf(location: string): string {
  return basename(location.includes('://') ? location : resolve(location));
}

/** The error for a location that lacks what a command needs. It names the clusters below that location. */
export async function noArchive(store: OpenStore, lacking: string): Promise<Error> {
  const { location } = store;
  const what = `${location} has no ${lacking}.`;
  if (CLUSTER_ID.test(basename(location))) return new LogError('NOT_FOUND', what);
  const found = (await store.folders(CLUSTER_ID)).toSorted().map((id) => `\n    ${location}${id}/`);
  const how = '"logdrive cluster info" and "logdrive wal inspect DATA_DIR" show that id.';
  const clusters =
    found.length === 0 ? 'There is no such folder here.' : `These clusters have a folder:${found.join('')}`;
  return new UsageError(`${what} Give the archive.url, followed by the id of the cluster.\n  ${how} ${clusters}`);
}
