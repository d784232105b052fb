/** Checks the store of the archive with the node's settings, and compares its claims with the cluster's members. */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { claimsIn, contestedNodes } from '../../../src/base/archive-claims.ts';
import { type Store, StoreError } from '../../../src/base/store.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { LogError } from '../../../src/client/index.ts';
import { type Config, ConfigError, isBucketUrl, loadConfig } from '../../../src/config/config.ts';
import { CONFIG_KEYS } from '../../../src/config/keys.ts';
import { FolderStore } from '../../../src/stores/folder-store.ts';
import { archiveBucketOf } from '../../../src/stores/s3/archive.ts';
import type { Flags, Invocation } from '../../cli/command.ts';
import { configFlags } from '../../cli/config-flags.ts';
import type { Cluster, ClusterCheck } from './cluster-check.ts';
import { type Finding, failure, ok, warning } from './finding.ts';

const [STORE, CLAIMS] = ['archive', 'archive claims'];
const PROBE_BYTES = 64;
const KEYS = CONFIG_KEYS.filter(({ key, type }) => key.startsWith('archive.') && type !== 'integer');

/** The flags of `serve` that say how to reach the store. */
export const ARCHIVE_FLAGS: Flags = configFlags(KEYS);

/** Reads the flags and variables of a node. @throws UsageError */
export function archiveSettingsOf(invocation: Invocation): Config['archive'] {
  const given = invocation.given();
  const flags = Object.fromEntries(KEYS.map(({ flag }) => [flag, given[flag]]));
  const env = Object.fromEntries(KEYS.map(({ env: name }) => [name, invocation.process.env[name]]));
  try {
    return loadConfig({ flags, env }).config.archive;
  } catch (error) {
    throw error instanceof ConfigError ? new UsageError(error.problems.join('\n  ')) : error;
  }
}

/** Without a URL and without an archived topic, there is no finding. */
export async function checkArchive(
  invocation: Invocation,
  settings: Config['archive'],
  cluster: ClusterCheck['cluster'],
): Promise<readonly Finding[]> {
  const { url } = settings;
  const known = cluster instanceof Error ? undefined : cluster;
  if (url === undefined) {
    const advice = "Repeat this with the node's --archive-url, and with its other settings of the archive.";
    return known?.hasArchivedTopic === true ? [warning(STORE, 'not checked', advice)] : [];
  }
  let store: Store | undefined;
  try {
    store = isBucketUrl(url) ? bucketOf(invocation, url, settings, known) : folderOf(url, known);
    if (store === undefined) {
      const advice = 'Mount its share, or create it. Until then, the archive is unavailable.';
      return [(known?.hasArchivedTopic === true ? failure : warning)(STORE, `${url} does not exist`, advice)];
    }
    const probed = await probe(store);
    if (cluster instanceof Error) return [probed, warning(CLAIMS, 'unknown', cluster.message)];
    return known === undefined ? [probed] : [probed, await checkClaims(store, known)];
  } catch (error) {
    if (!(LogError.is(error) || error instanceof UsageError || error instanceof StoreError)) throw error;
    const advice = 'A node must be able to write, read, list and delete objects. Check the URL, keys and permissions.';
    return [failure(STORE, error.message, advice)];
  } finally {
    await store?.close();
  }
}

function bucketOf(
  { process, terminal }: Invocation,
  url: string,
  settings: Config['archive'],
  cluster?: Cluster,
): Store {
  const open = archiveBucketOf(url, settings, {
    env: process.env,
    nameOf: (option) => `archive.${option}`,
    warn: (line) => terminal.caution(line),
    onUnreadableKeys: (error) => {
      throw error;
    },
  });
  return open(cluster?.id ?? 'doctor');
}

/** Creates no folder, because it would belong to this account, and the node may run as another. */
function folderOf(url: string, cluster?: Cluster): Store | undefined {
  const folder = [join(url, cluster?.id ?? ''), url].find((path) => existsSync(path));
  return folder === undefined ? undefined : new FolderStore(folder);
}

/** @throws StoreError */
async function probe(store: Store): Promise<Finding> {
  const [prefix, content] = [`probe-${randomBytes(8).toString('hex')}`, randomBytes(PROBE_BYTES)];
  const name = `${prefix}.doctor`;
  const isListed = async (): Promise<boolean> => {
    for await (const stored of store.list(prefix)) return stored.name === name;
    return false;
  };
  const problems: string[] = [];
  const writer = await store.create(name);
  try {
    await writer.write(content);
    await writer.commit();
    if (!(await store.read(name, 1, PROBE_BYTES - 1)).equals(content.subarray(1))) problems.push('reads other bytes');
    if (!(await isListed())) problems.push('does not list a new object');
    // A sweep also lists unfinished uploads, which needs a permission of its own.
    for await (const _ of store.listPartial()) break;
  } catch (error) {
    await Promise.allSettled([writer.abort(), store.remove(name)]);
    throw error;
  }
  await store.remove(name);
  if (await isListed()) problems.push('still lists a deleted object');
  if (problems.length === 0) return ok(STORE, `wrote, read, listed and deleted an object in ${store.location}`);
  const advice = 'The archive needs a store whose reads and lists show each change at once.';
  return failure(STORE, `${store.location} ${problems.join(', and ')}`, advice);
}

/** @throws StoreError */
async function checkClaims(store: Store, { members, hasArchivedTopic }: Cluster): Promise<Finding> {
  const claims = await claimsIn(store);
  const contested = await contestedNodes(store, claims);
  const release = 'Stop the other copy for good, and then run "logdrive archive release".';
  if (contested.length > 0) {
    return failure(
      CLAIMS,
      `another copy of ${contested.join(', ')} has used the store`,
      `No object is deleted. ${release}`,
    );
  }
  const claimants = new Set(claims.map(({ node }) => node));
  const absent = hasArchivedTopic ? members.filter((id) => !claimants.has(id)) : [];
  if (absent.length > 0) {
    const advice = 'Give all nodes the same archive.url, and see their logs. Uploads need the claims of a majority.';
    return (absent.length < members.length / 2 ? warning : failure)(CLAIMS, `none of ${absent.join(', ')}`, advice);
  }
  const others = [...claimants].filter((id) => !members.includes(id));
  if (others.length > 0) {
    const advice = `Unless you have just removed these nodes, they belong to a copy of the cluster. ${release}`;
    return warning(CLAIMS, `of nodes that are not members: ${others.join(', ')}`, advice);
  }
  return ok(CLAIMS, hasArchivedTopic ? 'every member has one' : 'none is needed, because no topic is archived');
}
