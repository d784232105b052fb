/** The files of the machine that saves and restores backups. They survive the death of a command. */
import type { File, Files } from '../../../src/tools/backup/files.ts';

export class MemoryFiles implements Files {
  readonly #files = new Map<string, MemoryFile>();

  async open(path: string, flags: 'r' | 'r+' | 'wx'): Promise<File> {
    if (this.#files.has(path) === (flags === 'wx')) throw new Error(`${path} cannot be opened with ${flags}`);
    if (flags === 'wx') this.#files.set(path, new MemoryFile());
    return this.#files.get(path)!;
  }

  async exists(path: string): Promise<boolean> {
    return this.#files.has(path);
  }

  async rename(from: string, to: string): Promise<void> {
    this.#files.set(to, this.#files.get(from)!);
    this.#files.delete(from);
  }

  async remove(path: string): Promise<void> {
    this.#files.delete(path);
  }
}

class MemoryFile implements File {
  #bytes = Buffer.alloc(0);

  async size(): Promise<number> {
    return this.#bytes.length;
  }

  async read(position: number, bytes: number): Promise<Buffer> {
    return Buffer.from(this.#bytes.subarray(position, position + bytes));
  }

  async write(bytes: Uint8Array, position: number): Promise<void> {
    await this.truncate(Math.max(this.#bytes.length, position + bytes.length));
    this.#bytes.set(bytes, position);
  }

  async truncate(size: number): Promise<void> {
    this.#bytes = Buffer.concat([this.#bytes], size);
  }

  async sync(): Promise<void> {}

  async close(): Promise<void> {}
}
