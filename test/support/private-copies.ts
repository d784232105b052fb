/** Loads a module of the product with a state of its own, and with another runtime than that of the test. */
import { createRequire } from 'node:module';
import { buildSync } from 'esbuild';

export interface Runtime {
  /** Replaces the global. Undefined is what `node --jitless` has. */
  readonly WebAssembly?: object | undefined;
  /** Replaces built-in modules, by name. */
  readonly modules?: Readonly<Record<string, object>>;
  readonly arch?: string;
}

/** What a Content Security Policy without `wasm-unsafe-eval` leaves of WebAssembly. */
export const REFUSING_WEBASSEMBLY: object = {
  Module: class {
    constructor() {
      throw new Error('Wasm code generation disallowed by embedder');
    }
  },
};

/** @returns a function that makes a new copy of the module at `path`, and of all that it imports. */
export function privateCopies<Exports>(path: string): (runtime: Runtime) => Exports {
  const define = { 'import.meta.url': JSON.stringify(import.meta.url) };
  const { outputFiles } = buildSync({ entryPoints: [path], bundle: true, write: false, platform: 'node', define });
  const run = new Function('module', 'require', 'WebAssembly', 'process', outputFiles[0]!.text);
  const require = createRequire(import.meta.url);
  return (runtime) => {
    const { modules, arch = process.arch } = runtime;
    const module = { exports: undefined as Exports };
    const webAssembly = 'WebAssembly' in runtime ? runtime.WebAssembly : Reflect.get(globalThis, 'WebAssembly');
    run(module, (name: string) => modules?.[name] ?? require(name), webAssembly, { arch });
    return module.exports;
  };
}
