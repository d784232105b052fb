/** Finds the segment files and the journaled entries of a node. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  inspectDirectory,
  inspectSegment,
  type JournaledItem,
  NodeDisk,
  type SegmentReport,
} from '../../../storage/index.ts';

/** Log numbers of the topics, in the order in which the lab creates them. The catalog is 0. */
export const TOPIC_LOG = 1;
export const KEYS_LOG = 2;
export const ARCHIVED_LOG = 3;

/** All segment files of a log, by id. That is not the order of the log, since a rewritten segment has a new id. */
export async function segmentsOf(dataDir: string, log: number): Promise<string[]> {
  const path = logPath(dataDir, log);
  const names = await readdir(path).catch(() => []);
  return names
    .filter((name) => name.endsWith('.segment'))
    .sort()
    .map((name) => join(path, name));
}

/** The segments in the manifest of a log, oldest first. The last one is the active segment. */
export async function listedSegments(dataDir: string, log: number): Promise<readonly SegmentReport[]> {
  const { logs } = await inspectDirectory(new NodeDisk(), dataDir);
  return logs.find(({ groupId }) => groupId === log)?.segments ?? [];
}

/** The entries of a log that only the journal has. */
export async function journaledEntries(dataDir: string, log: number): Promise<JournaledItem[]> {
  const active = (await listedSegments(dataDir, log)).at(-1);
  if (active === undefined) return [];
  const items: JournaledItem[] = [];
  for await (const item of inspectSegment(new NodeDisk(), active)) if (item.kind === 'journaled') items.push(item);
  return items;
}

/** Unpacked size of the segments without the zeros that are allocated in advance, plus the journaled payloads. */
export async function writtenBytes(dataDir: string, log: number): Promise<number> {
  const listed = await listedSegments(dataDir, log);
  let sum = 0;
  for (const file of await segmentsOf(dataDir, log)) {
    const sealed = listed.find(({ path, isSealed }) => isSealed && path === file);
    sum += sealed?.fileBytes ?? (await readFile(file)).findLastIndex((byte) => byte !== 0) + 1;
  }
  for (const { header } of await journaledEntries(dataDir, log)) sum += (header.compacted ?? header).payloadBytes;
  return sum;
}

/** Segment files that are not in the manifest yet, such as the output of a running compaction. */
export async function unlistedSegments(dataDir: string, log: number): Promise<string[]> {
  const listed = new Set((await listedSegments(dataDir, log)).map(({ path }) => path));
  return (await segmentsOf(dataDir, log)).filter((file) => !listed.has(file));
}

function logPath(dataDir: string, log: number): string {
  return join(dataDir, 'logs', String(log).padStart(10, '0'));
}
