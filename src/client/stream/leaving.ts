/** return() of an async generator waits behind a pending next(), which on a quiet stream may never end. */
import { onAbort } from '../connection/on-abort.ts';

/** @param generate Its signal aborts when return() or throw() is called, and must end what the generator waits for. */
export function leavable<G extends AsyncGenerator>(generate: (left: AbortSignal) => G): G {
  const left = new AbortController();
  const generator = generate(left.signal);
  for (const name of ['return', 'throw'] as const) {
    const end = generator[name].bind(generator);
    generator[name] = (value: unknown) => {
      left.abort();
      return end(value);
    };
  }
  return generator;
}

/** Resolves with undefined once the reader has left. Nobody is interested in the outcome of `work` then. */
export function unlessLeft<T>(left: AbortSignal | undefined, work: Promise<T>): Promise<T | undefined> {
  if (left === undefined) return work;
  return new Promise((resolve, reject) => {
    if (left.aborted) resolve(undefined);
    work.then(resolve, reject).finally(onAbort(left, () => resolve(undefined)));
  });
}
