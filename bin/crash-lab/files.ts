/** Finds the segment files of a node. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { inspectDirectory, NodeDisk } from '../../storage/index.ts';

/** Log numbers of the two topics, in the order in which the lab creates them. The catalog is 0. */
export const TOPIC_LOG = 1;
export const KEYS_LOG = 2;

/** Segments of a log, oldest first. The last one is the active segment. */
export async function segmentsOf(dataDir: string, log: number): Promise<string[]> {
  const path = logPath(dataDir, log);
  const names = await readdir(path).catch(() => []);
  return names
    .filter((name) => name.endsWith('.segment'))
    .sort()
    .map((name) => join(path, name));
}

/** Plain size of the written data. Segment files are allocated in advance, so trailing zeros are not counted. */
export async function writtenBytes(dataDir: string, log: number): Promise<number> {
  const { logs } = await inspectDirectory(new NodeDisk(), dataDir);
  const listed = logs.find(({ groupId }) => groupId === log)?.segments ?? [];
  let sum = 0;
  for (const file of await segmentsOf(dataDir, log)) {
    const sealed = listed.find(({ path, isSealed }) => isSealed && path === file);
    sum += sealed?.fileBytes ?? (await readFile(file)).findLastIndex((byte) => byte !== 0) + 1;
  }
  return sum;
}

/** Segment files that are not in the manifest yet, such as the output of a running compaction. */
export async function unlistedSegments(dataDir: string, log: number): Promise<string[]> {
  const { logs } = await inspectDirectory(new NodeDisk(), dataDir);
  const listed = new Set(logs.find(({ groupId }) => groupId === log)?.segments.map(({ path }) => path));
  return (await segmentsOf(dataDir, log)).filter((file) => !listed.has(file));
}

function logPath(dataDir: string, log: number): string {
  return join(dataDir, 'logs', String(log).padStart(10, '0'));
}
