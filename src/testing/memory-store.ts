/** The archive of a test broker, which all of its nodes share. */
import { type ObjectWriter, type PartialObject, type Store, type StoredObject, StoreError } from '../base/store.ts';

export class MemoryStore implements Store {
  readonly location = 'memory/';
  readonly #objects = new Map<string, Buffer>();

  async create(name: string): Promise<ObjectWriter> {
    const chunks: Uint8Array[] = [];
    return {
      write: async (bytes) => void chunks.push(bytes),
      commit: async () => {
        if (this.#objects.has(name)) throw new StoreError('exists', `${this.location}${name} exists`);
        this.#objects.set(name, Buffer.concat(chunks));
      },
      abort: async () => void chunks.splice(0),
    };
  }

  async read(name: string, position: number, bytes: number): Promise<Buffer> {
    const object = this.#objects.get(name);
    if (object === undefined) throw new StoreError('missing', `${this.location}${name} is missing`);
    return Buffer.from(object.subarray(position, position + bytes));
  }

  async *list(after = '', prefix = ''): AsyncGenerator<StoredObject> {
    const names = [...this.#objects.keys()].filter((name) => name > after && name.startsWith(prefix)).sort();
    yield* names.map((name) => ({ name, bytes: this.#objects.get(name)!.length }));
  }

  /** A writer that does not commit leaves nothing behind. */
  async *listPartial(): AsyncGenerator<PartialObject> {}

  async remove(name: string): Promise<void> {
    this.#objects.delete(name);
  }

  /** The objects outlive a node that is killed. */
  async close(): Promise<void> {}
}
