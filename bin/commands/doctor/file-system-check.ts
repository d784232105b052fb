/** Checks whether the file system of the data directory can store data durably, and has enough free space. */
import { formatBytes } from '../../../src/base/format.ts';
import { type Finding, failure, ok, warning } from './finding.ts';

export interface FileSystemReadings {
  /** statfs(2) f_type. */
  readonly magic: number;
  /** The entry in /proc/self/mountinfo; undefined on systems without that file. */
  readonly mount: Mount | undefined;
}

export interface Mount {
  readonly point: string;
  readonly type: string;
  readonly device: string;
  /** Options of the mount and of the file system. */
  readonly options: readonly string[];
}

type Storage = 'memory' | 'network' | 'layer' | 'fuse' | 'local';

/** File system types by their number in linux/magic.h. Others are assumed to be local. */
const MAGIC: Readonly<Record<number, readonly [string, Storage]>> = {
  16914836: ['tmpfs', 'memory'],
  2240043254: ['ramfs', 'memory'],
  26985: ['nfs', 'network'],
  4283649346: ['cifs', 'network'],
  4266872130: ['smb2', 'network'],
  20859: ['smb', 'network'],
  16914839: ['9p', 'network'],
  12805120: ['ceph', 'network'],
  1397113167: ['afs', 'network'],
  198183888: ['lustre', 'network'],
  1702057286: ['fuse', 'fuse'],
  2035054128: ['overlay', 'layer'],
  1635083891: ['aufs', 'layer'],
  61267: ['ext4', 'local'],
  1481003842: ['xfs', 'local'],
  2435016766: ['btrfs', 'local'],
  801189825: ['zfs', 'local'],
  4076150800: ['f2fs', 'local'],
};

/** Mount options with which a flush does not reach the disk. */
const UNSAFE = new Set(['nobarrier', 'barrier=0', 'sync=disabled', 'nosync', 'async_commit', 'eatmydata']);

export function checkFileSystem({ magic, mount }: FileSystemReadings): Finding {
  const check = 'file system';
  const [name, storage] = MAGIC[magic] ?? [mount?.type ?? `type 0x${magic.toString(16)}`, 'local'];
  const where = mount === undefined ? '' : `, ${mount.device} at ${mount.point}`;
  const found = `${name}${where}`;
  const unsafe = mount?.options.filter((option) => UNSAFE.has(option)) ?? [];
  if (unsafe.length > 0) {
    return failure(
      check,
      `${found}, mounted with ${unsafe.join(',')}`,
      'with this option flushed data may not be on the disk: remount without it',
    );
  }
  if (mount?.options.includes('ro'))
    return failure(check, `${found}, read-only`, 'the node must be able to write here: remount it read-write');
  switch (storage) {
    case 'memory':
      return failure(check, found, 'acknowledged records would be lost when the machine stops: use a disk');
    case 'network':
      return failure(check, found, 'flushes and locks are not reliable on network file systems: use a local disk');
    case 'layer':
      return warning(check, found, 'the writable layer of a container is deleted with the container: mount a volume');
    case 'fuse':
      return warning(
        check,
        found,
        'whether flushes are durable depends on the FUSE program: check its documentation, or use a local disk',
      );
    case 'local':
      return ok(check, found);
  }
}

/**
 * Finds the mount of a path in the text of /proc/self/mountinfo: the deepest mount point, and the last of several
 * mounts on it.
 */
export function mountOf(mountInfo: string, path: string): Mount | undefined {
  let best: Mount | undefined;
  for (const line of mountInfo.split('\n')) {
    const [front, back] = line.split(' - ');
    const fields = front?.split(' ') ?? [];
    const [type, device, superOptions] = back?.split(' ') ?? [];
    const [point, options] = [unescapeOctal(fields[4] ?? ''), fields[5]];
    if (point === '' || type === undefined || device === undefined || options === undefined) continue;
    const isAbove = point === '/' || path === point || path.startsWith(`${point}/`);
    if (!isAbove || (best !== undefined && best.point.length > point.length)) continue;
    best = { point, type, device, options: [...options.split(','), ...(superOptions?.split(',') ?? [])] };
  }
  return best;
}

/** mountinfo writes a space in a path as \040. */
function unescapeOctal(text: string): string {
  return text.replace(/\\(\d{3})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)));
}

export interface SpaceReadings {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

const GiB = 2 ** 30;

/** Appends are refused below this amount of free space: 1 GiB, or 5 % of a small disk. */
export function rejectBelowBytes(totalBytes: number): number {
  return Math.min(GiB, totalBytes / 20);
}

export function checkSpace({ freeBytes, totalBytes }: SpaceReadings): Finding {
  const check = 'space';
  const limitBytes = rejectBelowBytes(totalBytes);
  const [free, total, limit] = [freeBytes, totalBytes, limitBytes].map(formatBytes);
  const found = `${free} of ${total} free; appends are refused below ${limit}`;
  if (freeBytes < limitBytes)
    return failure(check, found, 'appends would fail with STORAGE_FULL: free some space first');
  if (freeBytes < 2 * limitBytes)
    return warning(
      check,
      found,
      'little space is left: set retention, trim topics, compress with --wal-pack-after-ms 10m, or use a larger disk',
    );
  return ok(check, found);
}
