/**
 * The rules of Windows for the open files of a model disk:
 *
 * - a rename neither replaces an open file nor moves a directory that contains one;
 * - a removed file keeps its name until its last handle closes. The name is listed, and refuses every call.
 *
 * As with NodeDisk, a refused call waits five seconds for the handles to close, and then throws InUseError.
 */
import { baseName, parentPath } from '../../storage/disk/disk.ts';
import { InUseError } from '../../storage/disk/errors.ts';

const PATIENCE_MS = 5_000;

interface Handle {
  path: string;
  isRemoved: boolean;
}

export type Blocks = (handle: Readonly<Handle>) => boolean;

export const isOpen =
  (file: string): Blocks =>
  ({ path }) =>
    path === file;

export const isOpenIn =
  (directory: string): Blocks =>
  ({ path }) =>
    path.startsWith(`${directory}/`);

export const isBeingRemoved =
  (file: string): Blocks =>
  ({ path, isRemoved }) =>
    isRemoved && path === file;

export class OpenFiles {
  readonly #handles = new Set<Handle>();
  #onClose: (() => void)[] = [];
  /** The simulator replaces this timer by its own. */
  after: (ms: number) => Promise<void> = (ms) => new Promise((resolve) => setTimeout(resolve, ms).unref());

  /** @returns a function that closes the handle. */
  open(path: string): () => void {
    const handle = { path, isRemoved: false };
    this.#handles.add(handle);
    return () => {
      this.#handles.delete(handle);
      for (const wake of this.#onClose.splice(0)) wake();
    };
  }

  removed(path: string): void {
    for (const handle of this.#handles) if (handle.path === path) handle.isRemoved = true;
  }

  renamed(from: string, to: string): void {
    for (const handle of this.#handles) if (handle.path === from) handle.path = to;
  }

  /** The names of the removed files of a directory that are still open. */
  lingeringIn(directory: string): string[] {
    const lingering = [...this.#handles].filter(({ path, isRemoved }) => isRemoved && parentPath(path) === directory);
    return [...new Set(lingering.map(({ path }) => baseName(path)))];
  }

  /** Returns undefined if no handle blocks the call. Otherwise it resolves when none does. @throws InUseError */
  wait(action: string, file: string, rules: readonly Blocks[]): Promise<void> | undefined {
    const isBlocked = (): boolean => [...this.#handles].some((handle) => rules.some((blocks) => blocks(handle)));
    return isBlocked() ? this.#waitWhile(isBlocked, action, file) : undefined;
  }

  async #waitWhile(isBlocked: () => boolean, action: string, file: string): Promise<void> {
    const timeout = this.after(PATIENCE_MS).then(() => 'timeout');
    while (isBlocked()) {
      const closed = new Promise<void>((resolve) => this.#onClose.push(resolve));
      if ((await Promise.race([closed, timeout])) !== 'timeout') continue;
      throw new InUseError(action, file, Object.assign(new Error('EPERM'), { code: 'EPERM' }));
    }
  }
}
