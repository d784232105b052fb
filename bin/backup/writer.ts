/**
 * Writes a backup to `<file>.partial`, which is flushed and renamed when it is complete. So a file with the final name
 * is always complete. A partial file can be resumed: a damaged end is truncated and saved again.
 */
import { isJobLevel } from '../state/index.ts';
import { type File, type Files, NODE_FILES } from './files.ts';
import {
  type BackupPlan,
  BLOCK_HEADER_BYTES,
  type Block,
  BODY_BYTES_MAX,
  encodeBlock,
  encodeFileHeader,
  FILE_HEADER_BYTES,
  JOB_OPTIONS_VERSION,
  STATE_VERSION,
  versionOf,
} from './format.ts';
import { BackupCheck, BackupError, readBlocks } from './reader.ts';

export class BackupWriter {
  readonly #files: Files;
  readonly #path: string;
  readonly #file: File;
  readonly #check: BackupCheck;
  #blocks = 0;
  #position = FILE_HEADER_BYTES;

  private constructor(files: Files, path: string, file: File, check: BackupCheck) {
    this.#files = files;
    this.#path = path;
    this.#file = file;
    this.#check = check;
  }

  /** Starts a backup with its state blocks or its plan. @throws with code EEXIST if there is a partial file. */
  static async create(path: string, files: Files = NODE_FILES): Promise<BackupWriter> {
    return new BackupWriter(files, path, await files.open(partialOf(path), 'wx'), new BackupCheck(path));
  }

  /** Continues a partial file after its last valid block. */
  static async resume(path: string, files: Files = NODE_FILES): Promise<BackupWriter> {
    const partial = partialOf(path);
    const check = new BackupCheck(partial);
    let [blocks, position] = [0, 0];
    try {
      for await (const read of readBlocks(partial, files)) {
        check.add(read);
        position = read.end;
        blocks++;
      }
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
    }
    if (check.plan === undefined)
      throw new BackupError(partial, 0, 'the plan is damaged or missing: remove this file and start the backup again');
    const writer = new BackupWriter(files, path, await files.open(partial, 'r+'), check);
    [writer.#blocks, writer.#position] = [blocks, position];
    try {
      await writer.#file.truncate(position);
    } catch (error) {
      await writer.abandon();
      throw error;
    }
    return writer;
  }

  get plan(): BackupPlan {
    return this.#check.plan!;
  }

  /** The state of the blocks written so far. */
  get check(): BackupCheck {
    return this.#check;
  }

  /** The number of the next block. */
  get blocks(): number {
    return this.#blocks;
  }

  get bytes(): number {
    return this.#position;
  }

  /** Whether the file has a plan and anything else, so that it is worth resuming. */
  get isBegun(): boolean {
    return this.#check.plan !== undefined && this.#blocks > 1;
  }

  async write(block: Block): Promise<void> {
    const chunks = encodeBlock(block, this.#blocks);
    const bodyBytes = chunks.reduce((sum, chunk) => sum + chunk.length, -BLOCK_HEADER_BYTES);
    if (bodyBytes > BODY_BYTES_MAX) {
      const what = `the ${block.kind} block needs ${bodyBytes} bytes, and ${BODY_BYTES_MAX} fit`;
      throw new BackupError(this.#path, this.#position, `${what}: save some of the topics at a time, with --topic`);
    }
    // The header has the lowest version that can hold the blocks, so that older releases can read the file.
    if (block.kind === 'state' && block.state.items.some(isJobLevel)) {
      await this.#file.write(encodeFileHeader(JOB_OPTIONS_VERSION), 0);
    } else if (this.#check.stateLocations.length === 0 && ['state', 'plan', 'trim'].includes(block.kind)) {
      await this.#file.write(encodeFileHeader(block.kind === 'plan' ? versionOf(block.plan) : STATE_VERSION), 0);
    }
    // A block that a reader would reject is never written.
    this.#check.add({ block, position: this.#position, number: this.#blocks });
    for (const chunk of chunks) {
      await this.#file.write(chunk, this.#position);
      this.#position += chunk.length;
    }
    this.#blocks++;
  }

  /** The backup is durable under its final name when this resolves. */
  async finish(): Promise<void> {
    await this.#file.sync();
    await this.#file.close();
    await this.#files.rename(partialOf(this.#path), this.#path);
  }

  /** Keeps the partial file, so that the backup can be resumed. */
  async abandon(): Promise<void> {
    await this.#file.close();
  }
}

export function partialOf(path: string): string {
  return `${path}.partial`;
}
