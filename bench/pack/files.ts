/** Packs the log of a stopped node in this process, and measures sizes, processor time and reads. */
import { randomBytes } from 'node:crypto';
import { DataDirectory, type Log, NodeDisk } from '../../storage/index.ts';
import { median } from '../statistics.ts';

const MB = 1_000_000;
const READ_BYTES = 1024 * 1024;
/** The distance exceeds two blocks, so that no lookup finds one of the previous lookup in the cache. */
const LOOKUP_DISTANCE_BYTES = 200_000;

export interface Reads {
  /** The processor time of a sequential read. */
  readonly inOrderMsPerMb: number;
  /** Median time of a lookup by offset, from the page cache. */
  readonly oneRecordMs: number;
}

export interface PackedLog {
  readonly factor: number;
  /** The processor time of packing, including the read-back. */
  readonly packMsPerMb: number;
  readonly plain: Reads;
  readonly packed: Reads;
}

export async function packLog(dataDir: string, groupId: number): Promise<PackedLog> {
  const plain = await measureReads(dataDir, groupId);
  const packing = await withLog(dataDir, groupId, async (log) => {
    let [plainBytes, diskBytes] = [0, 0];
    const cpuMs = await cpuMsOf(async () => {
      for (const index of log.packable()) {
        const sizes = (await log.pack(index, async () => undefined))!;
        plainBytes += sizes.plainBytes;
        diskBytes += sizes.diskBytes;
      }
    });
    if (plainBytes === 0) throw new Error(`log ${groupId} has no sealed segment`);
    return { factor: plainBytes / diskBytes, packMsPerMb: cpuMs / (plainBytes / MB) };
  });
  return { ...packing, plain, packed: await measureReads(dataDir, groupId) };
}

/** The log is opened again for each measurement, so that it has no unpacked blocks. */
async function measureReads(dataDir: string, groupId: number): Promise<Reads> {
  const readAll = async (log: Log): Promise<number> => {
    const cpuMs = await cpuMsOf(async () => {
      for (let index = log.firstIndex; index <= log.lastIndex;) index += (await log.read(index, READ_BYTES)).length;
    });
    return cpuMs / (log.bytes / MB);
  };
  const inOrder: number[] = [];
  for (let repeat = 0; repeat < 3; repeat++) inOrder.push(await withLog(dataDir, groupId, readAll));
  const lookups = await withLog(dataDir, groupId, async (log) => {
    const samples: number[] = [];
    const step = Math.ceil((log.nextOffset * LOOKUP_DISTANCE_BYTES) / log.bytes);
    for (let offset = log.firstOffset; offset < log.nextOffset; offset += step) {
      const startMs = performance.now();
      await log.readFrom(offset, 1);
      samples.push(performance.now() - startMs);
    }
    return samples;
  });
  return { inOrderMsPerMb: median(inOrder), oneRecordMs: median(lookups) };
}

async function withLog<T>(dataDir: string, groupId: number, use: (log: Log) => Promise<T>): Promise<T> {
  const onFatal = (error: Error): never => {
    throw error;
  };
  const directory = await DataDirectory.open(new NodeDisk(), dataDir, { nodeId: 'n1', randomBytes, onFatal });
  const after = (delayMs: number, run: () => void): { cancel(): void } => {
    const timer = setTimeout(run, delayMs);
    return { cancel: () => clearTimeout(timer) };
  };
  try {
    const options = { clusterId: directory.clusterId!, timers: { after }, onFlushed: () => undefined };
    return await use(await directory.openLog(groupId, options));
  } finally {
    await directory.close();
  }
}

async function cpuMsOf(work: () => Promise<void>): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1_000;
}
