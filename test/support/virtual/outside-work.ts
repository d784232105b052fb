/** Detects work that ends in real time: file operations, module loading, and jobs of the thread pool. */
import files from 'node:fs/promises';
import type { Transform } from 'node:stream';
import zlib from 'node:zlib';

/** Undocumented state of Node.js and vitest. virtual-time.test.ts fails if its meaning changes. */
interface Internals {
  readonly process: { _getActiveRequests(): unknown[] };
  readonly __vitest_worker__: { readonly resolvingModules: ReadonlySet<string> };
}

/** @returns a function that tells whether any such work is in flight. */
export function watchOutsideWork(): () => boolean {
  const internals = globalThis as unknown as Internals;
  const { process } = internals;
  const isEncrypting = watchPromises(crypto.subtle, [
    'digest',
    'exportKey',
    'generateKey',
    'importKey',
    'sign',
    'verify',
  ]);
  // fetch() compiles its HTTP parser on first use.
  const isCompiling = watchPromises(Reflect.get(globalThis, 'WebAssembly'), ['compile', 'instantiate']);
  // Each of these calls is one job of the thread pool, which Node.js does not list as a request.
  const isUsingFile = watchPromises(files, ['appendFile', 'readFile', 'writeFile']);
  const isCompressing = watchCallbacks(zlib, ['brotliCompress', 'brotliDecompress', 'gunzip', 'gzip']);
  const isStreamingZlib = watchZlibStreams();
  return () =>
    process._getActiveRequests().length > 0 ||
    internals.__vitest_worker__.resolvingModules.size > 0 ||
    isUsingFile() ||
    isEncrypting() ||
    isCompiling() ||
    isCompressing() ||
    isStreamingZlib();
}

/** Also delivers the results in the order of the calls, whichever thread finishes first. */
function watchPromises(owner: object, methods: readonly string[]): () => boolean {
  let pending = 0;
  let last: Promise<unknown> = Promise.resolve();
  for (const method of methods) {
    const real = Reflect.get(owner, method) as (...args: unknown[]) => Promise<unknown>;
    Reflect.set(owner, method, (...args: unknown[]) => {
      const result = real.apply(owner, args);
      pending++;
      last = Promise.allSettled([last, result]).then(() => pending--);
      return last.then(() => result);
    });
  }
  return () => pending > 0;
}

function watchCallbacks(owner: object, methods: readonly string[]): () => boolean {
  let pending = 0;
  for (const method of methods) {
    const real = Reflect.get(owner, method) as (...args: unknown[]) => void;
    Reflect.set(owner, method, (...args: unknown[]) => {
      const callback = args.pop() as (...results: unknown[]) => void;
      real(...args, (...results: unknown[]) => {
        pending--;
        callback(...results);
      });
      pending++;
    });
  }
  return () => pending > 0;
}

function watchZlibStreams(): () => boolean {
  const busy = new Set<Transform>();
  // The common base class of the gzip, deflate and Brotli streams.
  const base = Object.getPrototypeOf(Object.getPrototypeOf(Object.getPrototypeOf(zlib.createGzip()))) as Transform;
  const transform = base._transform;
  base._transform = function (chunk, encoding, done) {
    busy.add(this);
    transform.call(this, chunk, encoding, (error) => {
      busy.delete(this);
      done(error);
    });
  };
  return () => {
    for (const stream of busy) {
      if (stream.destroyed) busy.delete(stream);
      // A stream with a full buffer waits for its reader.
      else if (stream.readableLength < stream.readableHighWaterMark) return true;
    }
    return false;
  };
}
