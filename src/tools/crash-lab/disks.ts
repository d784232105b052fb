/**
 * Storage for a node of the lab: a directory, or a file system in an image file, which can simulate a power failure.
 * For that it uses the shutdown call of the file system (XFS_IOC_GOINGDOWN without a log flush, also supported by
 * ext4): after it nothing is written to the image, and data that was not flushed is missing after the next mount.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, open, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);
const MiB = 1024 * 1024;
/** Size of a file that is written without a flush before each power cut. It must be missing afterwards. */
const UNFLUSHED_BYTES = 256 * 1024;
const IMAGE_BYTES = 400 * MiB;

export type DiskKind = 'directory' | 'ext4' | 'xfs';

export interface LabDisk {
  readonly kind: DiskKind;
  /** Value of --data-dir. The node creates it. */
  readonly dataDir: string;
  close(): Promise<void>;
}

/** @returns why image files cannot be used on this machine; undefined if they can. */
export function whyNoImages(): string | undefined {
  if (process.platform !== 'linux') return 'power cuts need Linux';
  if (process.getuid?.() !== 0) return 'power cuts need root, to mount file systems';
  for (const tool of ['mkfs.ext4', 'mkfs.xfs', 'xfs_io']) {
    const isInstalled = ['/sbin', '/usr/sbin', '/bin', '/usr/bin'].some((dir) => existsSync(join(dir, tool)));
    if (!isInstalled) return `power cuts need ${tool} (Debian: e2fsprogs, xfsprogs)`;
  }
  return undefined;
}

export function plainDisk(dir: string): LabDisk {
  return { kind: 'directory', dataDir: join(dir, 'data'), close: async () => undefined };
}

export class ImageDisk implements LabDisk {
  readonly kind: 'ext4' | 'xfs';
  readonly mountPoint: string;
  readonly dataDir: string;
  readonly #image: string;
  #isMounted = false;

  private constructor(kind: 'ext4' | 'xfs', dir: string) {
    this.kind = kind;
    this.#image = join(dir, 'image');
    this.mountPoint = join(dir, 'mount');
    this.dataDir = join(this.mountPoint, 'data');
  }

  static async create(kind: 'ext4' | 'xfs', dir: string): Promise<ImageDisk> {
    const disk = new ImageDisk(kind, dir);
    await mkdir(disk.mountPoint, { recursive: true });
    await writeFile(disk.#image, '');
    await truncate(disk.#image, IMAGE_BYTES);
    await run(`mkfs.${kind}`, ['-q', disk.#image]);
    await disk.mount();
    return disk;
  }

  async mount(): Promise<void> {
    await run('mount', ['-o', 'loop', this.#image, this.mountPoint]);
    this.#isMounted = true;
  }

  /**
   * Simulates a power failure. The node must be stopped before: the kernel may report a write as complete while the
   * journal is being shut down, and a running process would acknowledge it.
   */
  async cut(): Promise<void> {
    await run('xfs_io', ['-x', '-F', '-c', 'shutdown', this.mountPoint]);
  }

  /** Writes a file without a flush, which the next power cut must remove. */
  async writeUnflushed(): Promise<void> {
    const file = await open(this.#unflushedFile, 'w');
    await file.write(Buffer.alloc(UNFLUSHED_BYTES, 0x6c));
    await file.close();
  }

  /** Called after the next mount. @returns how many unflushed bytes are missing. */
  async lostBytes(): Promise<number> {
    const size = await stat(this.#unflushedFile).then(
      (found) => found.size,
      () => 0,
    );
    await rm(this.#unflushedFile, { force: true });
    return UNFLUSHED_BYTES - size;
  }

  /** Fails while a process has open files on it. */
  async unmount(): Promise<void> {
    await run('umount', [this.mountPoint]);
    this.#isMounted = false;
  }

  async close(): Promise<void> {
    if (this.#isMounted) await this.unmount();
  }

  get #unflushedFile(): string {
    return join(this.mountPoint, 'unflushed');
  }
}
