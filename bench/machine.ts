/** Describes the machine and the build for a result. */
import { execFile } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { arch, cpus, loadavg, platform, release, totalmem } from 'node:os';
import { dirname, join, resolve, sep } from 'node:path';
import { promisify } from 'node:util';

export interface Machine {
  readonly cpu: string;
  readonly cores: number;
  readonly memoryBytes: number;
  readonly kernel: string;
  /** File system of the data directories. */
  readonly fileSystem: string;
  readonly node: string;
  /** Short hash, with '+' if there were uncommitted changes to code. 'unknown' outside a checkout. */
  readonly commit: string;
  /** Load average of the last minute before the run. Higher values mean that other programs were running. */
  readonly loadBefore: number;
}

/** The root directory of the repository, for code in the source as well as in dist. */
export function repositoryRoot(): string {
  for (let at = import.meta.dirname; ; at = dirname(at)) {
    if (existsSync(join(at, 'package.json'))) return at;
    if (at === dirname(at)) throw new Error(`found no package.json above ${import.meta.dirname}`);
  }
}

export async function describeMachine(dataDir: string): Promise<Machine> {
  const processors = cpus();
  return {
    cpu: processors[0]?.model ?? 'unknown',
    cores: processors.length,
    memoryBytes: totalmem(),
    kernel: `${platform()} ${release()} ${arch()}`,
    fileSystem: fileSystemOf(dataDir),
    node: process.version,
    commit: await commitOf(repositoryRoot()),
    loadBefore: loadavg()[0] ?? 0,
  };
}

/** File system of `dir`, from the kernel's list of mounts; 'unknown' on other systems. */
export function fileSystemOf(dir: string, mountsFile = '/proc/self/mounts'): string {
  if (!existsSync(mountsFile)) return 'unknown';
  const path = resolve(dir);
  let best = { point: '', type: 'unknown' };
  for (const line of readFileSync(mountsFile, 'utf8').split('\n')) {
    const [, rawPoint = '', type = ''] = line.split(' ');
    const point = rawPoint.replaceAll('\\040', ' ');
    const holds = point === '/' || path === point || path.startsWith(point + sep);
    // A later mount covers an earlier one at the same mount point.
    if (type !== '' && holds && point.length >= best.point.length) best = { point, type };
  }
  return best.type;
}

/** File systems in memory: flushes cost nothing, so the results are not meaningful. */
export function isVolatile(fileSystem: string): boolean {
  return ['tmpfs', 'ramfs'].includes(fileSystem);
}

const run = promisify(execFile);

async function commitOf(root: string): Promise<string> {
  try {
    const hash = (await run('git', ['-C', root, 'rev-parse', '--short', 'HEAD'])).stdout.trim();
    // Documents do not affect a measurement, and the bench itself writes one.
    const changes = (await run('git', ['-C', root, 'status', '--porcelain', '-uno', '--', ':!*.md'])).stdout.trim();
    return changes === '' ? hash : `${hash}+`;
  } catch {
    // An installed package has no history.
    return 'unknown';
  }
}
