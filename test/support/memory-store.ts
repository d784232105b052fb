/** A store in memory. Each request passes through a function that can delay it, fail it, or let it take effect late. */
import {
  type ObjectWriter,
  type PartialObject,
  type Store,
  type StoredObject,
  StoreError,
} from '../../src/base/store.ts';

export interface StoreRequest {
  readonly kind: 'create' | 'write' | 'commit' | 'abort' | 'read' | 'list' | 'listPartial' | 'remove';
  readonly name: string;
}

/** Decides whether and when a request takes effect, and what its caller learns. */
export type Link = <T>(request: StoreRequest, effect: () => T) => Promise<T>;

const PAGE = 5;

export class MemoryObjects {
  readonly objects: Map<string, Buffer> = new Map();
  readonly partials: Set<{ readonly name: string }> = new Set();

  /** The store as one process sees it. */
  through(link: Link = async (_, effect) => effect()): Store {
    const { objects, partials } = this;
    return {
      location: 'memory/',
      create: (name) => this.#create(link, name),
      read: (name, position, bytes) =>
        link({ kind: 'read', name }, () => {
          const object = objects.get(name);
          if (object === undefined) throw new StoreError('missing', `memory/${name} is missing`);
          if (position >= object.length || bytes < 1) throw new Error(`${name} is read at ${position}, beyond its end`);
          return Buffer.from(object.subarray(position, position + bytes));
        }),
      async *list(after = '', prefix = ''): AsyncGenerator<StoredObject> {
        for (let name: string | undefined = after; name !== undefined;) {
          const last: string = name;
          const page: StoredObject[] = await link({ kind: 'list', name }, () => {
            const names = [...objects.keys()].filter((each) => each > last && each.startsWith(prefix)).sort();
            return names.slice(0, PAGE).map((each) => ({ name: each, bytes: objects.get(each)!.length }));
          });
          yield* page;
          name = page[PAGE - 1]?.name;
        }
      },
      async *listPartial(): AsyncGenerator<PartialObject> {
        for (const partial of await link({ kind: 'listPartial', name: '' }, () => [...partials])) {
          const { name } = partial;
          yield { name, remove: () => link({ kind: 'abort', name }, () => void partials.delete(partial)) };
        }
      },
      remove: (name) => link({ kind: 'remove', name }, () => void objects.delete(name)),
      close: () => Promise.resolve(),
    };
  }

  async #create(link: Link, name: string): Promise<ObjectWriter> {
    const partial = { name };
    const chunks: Uint8Array[] = [];
    await link({ kind: 'create', name }, () => void this.partials.add(partial));
    return {
      write: (bytes) => link({ kind: 'write', name }, () => void chunks.push(bytes)),
      commit: () => {
        // As with a PUT, no abort stops a commit that is under way.
        const isAborted = !this.partials.has(partial);
        return link({ kind: 'commit', name }, () => {
          if (isAborted) throw new StoreError('unavailable', `the upload of ${name} was aborted`);
          if (this.objects.has(name)) throw new StoreError('exists', `memory/${name} exists`);
          this.objects.set(name, Buffer.concat(chunks));
          this.partials.delete(partial);
        });
      },
      abort: () => link({ kind: 'abort', name }, () => void this.partials.delete(partial)),
    };
  }
}
