/**
 * `admin.json` in the data directory: how programs on this machine reach the node, and a token with all permissions
 * that the node accepts until it stops. So an account that may read the data is an administrator. That is how the first
 * user is created, and how a cluster is opened again whose administrators lost their tokens.
 */
import type { Env, TimerHandle } from '../base/env.ts';

/** What src/client/local-node.ts connects with. */
export interface AdminFileContent {
  readonly node: string;
  readonly url: string;
  /** SHA-256 of the certificate at `url`; absent without TLS. */
  readonly fingerprint?: string | undefined;
  readonly token: string;
}

const RETRY_MS = 10_000;

export class AdminFile {
  readonly #env: Env;
  readonly #store: (content: Uint8Array) => Promise<void>;
  #writing: Promise<void> = Promise.resolve();
  /** The timer of the next attempt, set while the last write has failed. */
  #retry: TimerHandle | undefined;
  #isClosed = false;

  /** @param store Replaces the file as a whole. */
  constructor(env: Env, store: (content: Uint8Array) => Promise<void>) {
    this.#env = env;
    this.#store = store;
  }

  /** The file has this content soon; on a full disk, once there is space again. */
  write(content: AdminFileContent): void {
    this.#retry?.cancel();
    this.#writing = this.#writing.then(() => this.#write(content));
  }

  /** Resolves when the writes so far have succeeded or failed. */
  settled(): Promise<void> {
    return this.#writing;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#retry?.cancel();
    await this.#writing;
  }

  async #write(content: AdminFileContent): Promise<void> {
    if (this.#isClosed) return;
    try {
      await this.#store(Buffer.from(`${JSON.stringify(content, undefined, 2)}\n`));
      this.#retry = undefined;
    } catch (error) {
      const what = 'cannot write admin.json, so commands with --data-dir do not reach this node; retrying';
      if (this.#retry === undefined) this.#env.logger.warn({ err: error }, what);
      if (!this.#isClosed) this.#retry = this.#env.timers.after(RETRY_MS, () => this.write(content));
    }
  }
}
