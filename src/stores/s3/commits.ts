/**
 * Sends the requests that make objects visible, so that none replaces an object. If-None-Match guarantees that, but
 * Google ignores the header, and Backblaze refuses it. So until a store has enforced it, the name is looked up first.
 * That is not atomic, but two writers then collide only if their commits overlap, and not whenever their backups do.
 *
 * Unique names get the header too, because a bucket policy at Amazon can demand it of every write.
 */
import { type Store, StoreError } from '../../base/store.ts';
import { NotImplementedError, type S3Request, type S3Requests } from './requests.ts';

/** The PUT of a whole object, or the POST that completes an upload. */
type Commit = S3Request & { readonly name: string };

export class S3Commits {
  readonly #requests: S3Requests;
  readonly #store: Pick<Store, 'list'>;
  readonly #warn: (line: string) => void;
  /** The methods with which the store refuses the header. */
  readonly #unconditional: Set<Commit['method']> = new Set();
  #condition: 'unchecked' | 'enforced' | 'unreliable' = 'unchecked';

  constructor(requests: S3Requests, store: Pick<Store, 'list'>, warn: (line: string) => void) {
    this.#requests = requests;
    this.#store = store;
    this.#warn = warn;
  }

  /** @throws StoreError `exists` if the name is taken, perhaps by an attempt whose response was lost. */
  async send(commit: Commit): Promise<void> {
    const isGuarded = commit.method === 'PUT' && this.#condition === 'enforced';
    if (!isGuarded) await this.#expectFree(commit);
    try {
      await this.#write(commit);
    } catch (error) {
      // A bucket lock refuses a taken name before it tests the condition, and a completed upload is missing.
      if (error instanceof StoreError && ['refused', 'missing'].includes(error.kind)) await this.#expectFree(commit);
      throw error;
    }
    if (commit.method === 'PUT' && this.#condition === 'unchecked') await this.#check(commit);
  }

  /** Lists instead of reading: Amazon may deny the read of a missing object to keys that are limited to a prefix. */
  async #expectFree(commit: Commit): Promise<void> {
    for await (const { name } of this.#store.list(commit.name.slice(0, -1))) {
      if (name === commit.name) throw this.#requests.errorOf(commit, 'exists', 'the object exists');
      if (name > commit.name) return;
    }
  }

  async #write(commit: Commit): Promise<void> {
    if (!this.#unconditional.has(commit.method)) {
      try {
        await this.#requests.send(ifNew(commit));
        return;
      } catch (error) {
        if (!(error instanceof NotImplementedError)) throw error;
      }
      // A store that has enforced the condition so far must not lose it without a lookup and a warning.
      if (commit.method === 'PUT') this.#condition = 'unchecked';
      await this.#expectFree(commit);
    }
    await this.#requests.send(commit);
    // Only this success shows that the header was the cause.
    this.#unconditional.add(commit.method);
  }

  /** Repeating a PUT that has succeeded shows whether the store enforces the condition, and changes nothing. */
  async #check(put: Commit): Promise<void> {
    const isRefused = this.#unconditional.has('PUT');
    let verdict = isRefused ? 'refuses' : 'ignores';
    try {
      if (!isRefused) await this.#requests.send(ifNew(put));
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (error.kind === 'exists') this.#condition = 'enforced';
      // The object is stored, so the next commit can repeat a check that got no answer.
      if (error.kind !== 'refused') return;
      verdict = 'has refused a test, as a bucket lock does, so it may ignore';
    }
    this.#condition = 'unreliable';
    const what = `${this.#requests.location} ${verdict} conditional writes`;
    this.#warn(`${what}. Never let two commands write to it at the same time.`);
  }
}

function ifNew(commit: Commit): Commit {
  return { ...commit, headers: { ...commit.headers, 'if-none-match': '*' } };
}
