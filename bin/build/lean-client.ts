/** A plugin of esbuild for the bundles that contain only the client. It leaves out what tree shaking cannot. */
import { readFile } from 'node:fs/promises';
import type { Plugin } from 'esbuild';

/** What protobufjs requires and wire.ts never uses: 64-bit integers, floating-point fields, base64 and services. */
const UNUSED_MODULES = /^(long|\.\/(float|base64|rpc|aspromise|eventemitter))$/;
/** The methods of protobufjs for packed arrays, such as `uint32s()`, which wire.ts never calls either. */
const PACKED_METHODS = /^(Reader|Writer)\.prototype\.(\w+(32|64)|bool|float|double)s = function .*?^\};/gms;
/** The columns of the table of operations that only nodes read. The client reads `effect` and `fields`. */
export const SERVER_COLUMNS: RegExp = /^ {4}(http|status|permission|result|level|is[A-Z]\w*): .*,\n/gm;

export const leanClient: Plugin = {
  name: 'lean-client',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: UNUSED_MODULES }, ({ path, importer }) =>
      importer.includes('protobufjs') ? { path, namespace: 'left-out' } : undefined,
    );
    onLoad({ filter: /./, namespace: 'left-out' }, () => ({ contents: 'module.exports = undefined;' }));
    onLoad({ filter: /protobufjs[/\\]src[/\\](reader|writer)\.js$/, namespace: 'file' }, async ({ path }) => ({
      contents: (await readFile(path, 'utf8')).replaceAll(PACKED_METHODS, ''),
    }));
    // wire.ts extends the plain reader and writer, so their subclasses for Buffer are configured and never used.
    onLoad({ filter: /protobufjs[/\\]src[/\\](reader|writer)_buffer\.js$/, namespace: 'file' }, () => ({
      contents: 'exports._configure = () => {};',
    }));
    onLoad({ filter: /protocol[/\\]operations\.ts$/, namespace: 'file' }, async ({ path }) => ({
      contents: (await readFile(path, 'utf8')).replaceAll(SERVER_COLUMNS, ''),
      loader: 'ts',
    }));
  },
};
