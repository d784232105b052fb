/** A plugin of esbuild for the bundles that contain only the client. It leaves out what tree shaking cannot. */
import { readFile } from 'node:fs/promises';
import type { Plugin } from 'esbuild';

/** What protobufjs requires and wire.ts never uses: 64-bit integers, floating-point fields, base64 and services. */
const UNUSED_MODULES = /^(long|\.\/(float|base64|rpc|aspromise|eventemitter))$/;
/** The code of protobufjs for packed arrays, other number types and generated messages, which wire.ts never calls. */
const UNUSED_CODE = [
  /^(Reader|Writer)\.prototype\.(\w+(32|64)|bool|float|double)s = function .*?^\};/gms,
  /^(Reader|Writer)\.prototype\.(s?int32|\w+64|s?fixed32|float|double) = function .*?^\};/gms,
  /^Writer\.prototype\.\w+ = Writer\.prototype\.\w+;$/gm,
  /^function (readLongVarint|readFixed\w+|getLazyView|writeVarint64|writeFixed32|newError)\(.*?^\}$/gms,
  /^ {4}var fn = util\.Long .*?^ {4}\}\);$/gms,
  /^util\.(newError|ProtocolError) = .*$/gm,
  /^util\.(newBuffer|rawField|long(To|From)\w+|boolFromKey|makeProp|lcFirst|oneOf\w+) = function .*?^\};/gms,
];
/** The columns of the table of operations that only nodes read. The client reads `effect` and `fields`. */
export const SERVER_COLUMNS: RegExp = /^ {4}(http|status|permission|result|level|is[A-Z]\w*): .*,\n/gm;

export const leanClient: Plugin = {
  name: 'lean-client',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: UNUSED_MODULES }, ({ path, importer }) =>
      importer.includes('protobufjs') ? { path, namespace: 'left-out' } : undefined,
    );
    onLoad({ filter: /./, namespace: 'left-out' }, () => ({ contents: 'module.exports = undefined;' }));
    onLoad(
      { filter: /protobufjs[/\\]src[/\\](reader|writer|util[/\\]minimal)\.js$/, namespace: 'file' },
      async ({ path }) => ({
        contents: UNUSED_CODE.reduce((code, unused) => code.replaceAll(unused, ''), await readFile(path, 'utf8')),
      }),
    );
    // wire.ts extends the plain reader and writer with its own 64-bit integers, so these are configured and never used.
    onLoad(
      { filter: /protobufjs[/\\]src[/\\]((reader|writer)_buffer|util[/\\]longbits)\.js$/, namespace: 'file' },
      () => ({
        contents: 'exports._configure = () => {};',
      }),
    );
    onLoad({ filter: /protocol[/\\]operations\.ts$/, namespace: 'file' }, async ({ path }) => ({
      contents: (await readFile(path, 'utf8')).replaceAll(SERVER_COLUMNS, ''),
      loader: 'ts',
    }));
  },
};
