/** Reads processor time and memory of a process from /proc. */
import { existsSync, readFileSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';

export interface ProcessSample {
  readonly atMs: number;
  readonly cpuSeconds: number;
  readonly rssBytes: number;
  readonly rssBytesPeak: number;
}

/** Clock ticks per second in /proc. The value is 100 on all supported systems. */
const CLOCK_TICKS_PER_SECOND = 100;

export async function sampleProcess(pid: number): Promise<ProcessSample> {
  const [stat, status] = await Promise.all([
    readFile(`/proc/${pid}/stat`, 'utf8'),
    readFile(`/proc/${pid}/status`, 'utf8'),
  ]);
  return { atMs: performance.now(), cpuSeconds: cpuSecondsOf(stat), ...memoryOf(status) };
}

/** The peak resident memory of a child process. Undefined if it has ended, or if the system has no /proc. */
export function peakBytesOf(pid: number): number | undefined {
  // A child keeps its entry until the event loop reaps it, so the file cannot vanish between these two calls.
  const file = `/proc/${pid}/status`;
  if (!existsSync(file)) return undefined;
  const { rssBytesPeak } = memoryOf(readFileSync(file, 'utf8'));
  return Number.isNaN(rssBytesPeak) ? undefined : rssBytesPeak;
}

/** The CPU time of the children of this process that have ended. */
export function cpuSecondsOfEnded(): number {
  return cpuSecondsOfChildren(readFileSync('/proc/self/stat', 'utf8'));
}

/** The sum of cutime and cstime. */
function cpuSecondsOfChildren(stat: string): number {
  return (fieldOf(stat, 16) + fieldOf(stat, 17)) / CLOCK_TICKS_PER_SECOND;
}

export async function openFilesOf(pid: number): Promise<number> {
  return (await readdir(`/proc/${pid}/fd`)).length;
}

/** The bytes that a process has read from files and sockets, including those from the page cache. */
export async function bytesReadBy(pid: number): Promise<number> {
  return Number(/^rchar: (\d+)/m.exec(await readFile(`/proc/${pid}/io`, 'utf8'))?.[1]);
}

/** Sum over all processes of a group, for servers with child processes. Peaks are added up as well. */
export function sampleGroup(groupId: number): Promise<ProcessSample> {
  return sampleAll((stat) => groupIdOf(stat) === groupId);
}

/** Sum over a process and its children, which may be in other groups. The CPU time includes children that ended. */
export async function sampleFamily(pid: number): Promise<ProcessSample> {
  // ppid is field 4.
  const sum = await sampleAll((stat) => Number.parseInt(stat, 10) === pid || fieldOf(stat, 4) === pid);
  const stat = await readFile(`/proc/${pid}/stat`, 'utf8');
  return { ...sum, cpuSeconds: sum.cpuSeconds + cpuSecondsOfChildren(stat) };
}

async function sampleAll(isIncluded: (stat: string) => boolean): Promise<ProcessSample> {
  const sum = { cpuSeconds: 0, rssBytes: 0, rssBytesPeak: 0 };
  for (const name of await readdir('/proc')) {
    if (!/^\d+$/.test(name)) continue;
    try {
      if (!isIncluded(await readFile(`/proc/${name}/stat`, 'utf8'))) continue;
      const sample = await sampleProcess(Number(name));
      sum.cpuSeconds += sample.cpuSeconds;
      // Zombie processes have no memory.
      sum.rssBytes += sample.rssBytes || 0;
      sum.rssBytesPeak += sample.rssBytesPeak || 0;
    } catch (error) {
      // The process ended in the meantime. Reading a file that is already open then gives ESRCH.
      if (!['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
    }
  }
  return { atMs: performance.now(), ...sum };
}

/** The process name in field 2 may contain spaces and brackets, so fields are counted after it. */
function fieldOf(stat: string, field: number): number {
  return Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[field - 3]);
}

export function groupIdOf(stat: string): number {
  return fieldOf(stat, 5);
}

/** The sum of utime and stime. */
export function cpuSecondsOf(stat: string): number {
  return (fieldOf(stat, 14) + fieldOf(stat, 15)) / CLOCK_TICKS_PER_SECOND;
}

export function memoryOf(status: string): { rssBytes: number; rssBytesPeak: number } {
  const kib = (name: string): number =>
    Number(new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(status)?.[1] ?? Number.NaN);
  return { rssBytes: kib('VmRSS') * 1024, rssBytesPeak: kib('VmHWM') * 1024 };
}
