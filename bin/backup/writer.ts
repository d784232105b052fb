/**
 * Writes a backup to `<file>.partial`, which is flushed and renamed when it is complete. So a file with the final name
 * is always complete. A partial file can be resumed: a damaged end is truncated and saved again.
 */
import { type FileHandle, open, rename, stat, truncate } from 'node:fs/promises';
import { dirname } from 'node:path';
import { type BackupPlan, type Block, BODY_BYTES_MAX, encodeBlock, encodeFileHeader } from './format.ts';
import { BackupCheck, BackupError, readBlocks } from './reader.ts';

export class BackupWriter {
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #check: BackupCheck;
  #blocks: number;
  #position: number;

  private constructor(path: string, file: FileHandle, check: BackupCheck, blocks: number, position: number) {
    this.#path = path;
    this.#file = file;
    this.#check = check;
    this.#blocks = blocks;
    this.#position = position;
  }

  /** @throws with code EEXIST if there is a partial file already. */
  static async create(path: string, plan: BackupPlan): Promise<BackupWriter> {
    const planBytes = Buffer.byteLength(JSON.stringify(plan));
    if (planBytes > BODY_BYTES_MAX) {
      const what = `the topics and the positions of consumer groups need ${planBytes} bytes, and ${BODY_BYTES_MAX} fit`;
      throw new BackupError(path, 0, `${what}: save some of the topics at a time, with --topic`);
    }
    const file = await open(partialOf(path), 'wx', 0o600);
    try {
      const header = encodeFileHeader(plan);
      await file.write(header, 0, header.length, 0);
      const writer = new BackupWriter(path, file, new BackupCheck(path), 0, header.length);
      await writer.write({ kind: 'plan', plan });
      return writer;
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /** Continues a partial file after its last valid block. */
  static async resume(path: string): Promise<BackupWriter> {
    const partial = partialOf(path);
    const check = new BackupCheck(partial);
    let [blocks, position] = [0, 0];
    try {
      for await (const read of readBlocks(partial)) {
        check.add(read);
        position = read.end;
        blocks++;
      }
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
    }
    if (check.plan === undefined)
      throw new BackupError(partial, 0, 'the plan is damaged: remove this file and start the backup again');
    await truncate(partial, position);
    return new BackupWriter(path, await open(partial, 'r+'), check, blocks, position);
  }

  get plan(): BackupPlan {
    return this.#check.plan!;
  }

  /** The state of the blocks written so far. */
  get check(): BackupCheck {
    return this.#check;
  }

  get bytes(): number {
    return this.#position;
  }

  /** There is more than the plan. */
  get isBegun(): boolean {
    return this.#blocks > 1;
  }

  async write(block: Block): Promise<void> {
    // A block that a reader would reject is never written.
    this.#check.add({ block, position: this.#position, number: this.#blocks });
    for (const chunk of encodeBlock(block, this.#blocks)) {
      for (let done = 0; done < chunk.length; ) {
        const { bytesWritten } = await this.#file.write(chunk, done, chunk.length - done, this.#position);
        done += bytesWritten;
        this.#position += bytesWritten;
      }
    }
    this.#blocks++;
  }

  /** The backup is durable under its final name when this resolves. */
  async finish(): Promise<void> {
    await this.#file.sync();
    await this.#file.close();
    await rename(partialOf(this.#path), this.#path);
    const directory = await open(dirname(this.#path), 'r');
    try {
      await directory.sync();
    } finally {
      await directory.close();
    }
  }

  /** Keeps the partial file, so that the backup can be resumed. */
  async abandon(): Promise<void> {
    await this.#file.close();
  }
}

export function partialOf(path: string): string {
  return `${path}.partial`;
}

export async function exists(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
    throw error;
  }
}
