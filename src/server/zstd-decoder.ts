/** Gives a node on Node.js before 22.15 the reference decoder of zstd, as WebAssembly. */
import { hasZstd, provideZstd } from '../protocol/decompress.ts';

/** @throws Error if the runtime has no WebAssembly, as with `--jitless`. */
export async function loadZstd(): Promise<void> {
  if (hasZstd()) return;
  const { ZSTDDecoder } = await import('zstddec');
  const decoder = new ZSTDDecoder();
  await withoutFetch(() => decoder.init());
  provideZstd((bytes, bytesMax) => decoder.decode(bytes, bytesMax));
}

/** The library would load its embedded module with fetch(), which the tests of an application may have mocked. */
function withoutFetch<T>(run: () => T): T {
  const descriptor = Object.getOwnPropertyDescriptor(globalThis, 'fetch');
  Reflect.deleteProperty(globalThis, 'fetch');
  try {
    return run();
  } finally {
    if (descriptor !== undefined) Object.defineProperty(globalThis, 'fetch', descriptor);
  }
}
