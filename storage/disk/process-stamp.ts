/**
 * Identifies a process by pid, boot id and start time, and checks whether it is alive. A pid alone may belong to
 * another process by now, as all of them do after a reboot. Only processes in the caller's own pid namespace are
 * visible: a process in another container looks dead.
 */
import { execFile } from 'node:child_process';
import fs from 'node:fs';

/** Allows for rounding: ps shows whole seconds. */
const START_MARGIN_MS = 1_000;

export interface ProcessStamp {
  readonly pid: number;
  /** The kernel's boot id; empty if the system has none. */
  readonly bootId: string;
  /** The start time in clock ticks since boot; empty if unknown. */
  readonly startTime: string;
}

export function encodeStamp(stamp: ProcessStamp): string {
  return `${stamp.pid} ${stamp.bootId} ${stamp.startTime}\n`;
}

/** The stamp in a lock file, or undefined when its text is not one (an empty file after a power failure, say). */
export function decodeStamp(text: string): ProcessStamp | undefined {
  const match = /^(\d{1,10}) ([0-9a-f-]{0,64}) (\d{0,20})\n$/.exec(text);
  return match === null ? undefined : { pid: Number(match[1]), bootId: match[2]!, startTime: match[3]! };
}

export function ownStamp(): ProcessStamp {
  return { pid: process.pid, bootId: readBootId(), startTime: readStat(process.pid)?.startTime ?? '' };
}

/** Whether the process is alive and visible from here. */
export function isSeenAlive(stamp: ProcessStamp): boolean {
  if (stamp.bootId !== readBootId()) return false;
  const stat = readStat(stamp.pid);
  if (stat?.hasExited === true) return false;
  if (stat?.startTime !== undefined && stamp.startTime !== '') return stat.startTime === stamp.startTime;
  try {
    process.kill(stamp.pid, 0);
    return true;
  } catch (error) {
    // EPERM: a living process of another user. Without /proc, a reused pid cannot be detected.
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}

/**
 * Whether ps shows that a process started after a file was created, and so did not create the file. This detects a
 * reused pid without /proc. False if ps or the file gives no answer.
 */
export async function isYoungerThan(pid: number, path: string): Promise<boolean> {
  const file = await fs.promises.lstat(path).catch(() => undefined);
  if (file === undefined) return false;
  const shown = await new Promise<string>((resolve) => {
    const env = { LC_ALL: 'C', TZ: 'UTC' };
    execFile('/bin/ps', ['-o', 'lstart=', '-p', String(pid)], { env }, (error, out) => resolve(error ? '' : out));
  });
  // The time of birth is 0 if the file system does not record it.
  return Date.parse(`${shown.trim()} UTC`) > (file.birthtimeMs || file.mtimeMs) + START_MARGIN_MS;
}

/** The kernel's id of this boot. */
function readBootId(): string {
  return readProc('/proc/sys/kernel/random/boot_id')?.trim() ?? '';
}

/** Reads /proc/<pid>/stat. Returns undefined without such a process or /proc. */
function readStat(pid: number): { readonly startTime: string | undefined; readonly hasExited: boolean } | undefined {
  const stat = readProc(`/proc/${pid}/stat`);
  if (stat === undefined) return undefined;
  // The command name in parentheses may contain spaces and parentheses: count fields after the last one.
  const { 0: state, 17: threads, 19: startTime } = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  // A zombie stays listed until it is reaped. The state is that of the main thread, so others could still be writing.
  return { startTime, hasExited: state === 'Z' && threads === '1' };
}

function readProc(path: string): string | undefined {
  try {
    return fs.readFileSync(path, 'utf8');
  } catch {
    // No such process, or no /proc on this system.
    return undefined;
  }
}
