/**
 * Lends buffers to the scans of recovery, which need 1 MiB even for an empty log. So only a few scans of a data
 * directory run at once. The buffers are passed on, because V8 answers discarded ones with full collections.
 */
import { WINDOW_BYTES } from '../disk/file-window.ts';
import { Semaphore } from '../disk/semaphore.ts';

const SCANS_MAX = 16;

export class ScanBuffers {
  readonly #slots = new Semaphore(SCANS_MAX);
  readonly #spare: WeakRef<Uint8Array>[] = [];

  /** @param scan May overwrite `scratch` until it settles. */
  lend<T>(scan: (scratch: Uint8Array) => Promise<T>): Promise<T> {
    return this.#slots.run(async () => {
      const scratch = this.#spare.pop()?.deref() ?? Buffer.allocUnsafeSlow(WINDOW_BYTES);
      try {
        return await scan(scratch);
      } finally {
        this.#spare.push(new WeakRef(scratch));
      }
    });
  }
}
