/** The memory in which Snappy and LZ4 are expanded, with the loops of fast-loops.wat if the runtime can run them. */

/** Decodes from `at` on. All numbers are positions in the workspace. */
export type FastLoop = (
  at: number,
  inputEnd: number,
  filled: number,
  outputEnd: number,
  blockStart: number,
) => [at: number, filled: number];

export type FastLoops = Readonly<Record<'lz4' | 'snappy', FastLoop>>;

export interface Workspace {
  readonly bytes: Buffer;
  readonly loops: FastLoops | undefined;
}

/** The loops may touch this many bytes behind the ends of input and output. */
export const SLACK_BYTES = 64;
const PAGE_BYTES = 64 * 1024;

/** The bytes of fast-loops.wat, which test/house/webassembly.test.ts writes and checks. */
const CODE = `
AGFzbQEAAAABEQJgA39/fwBgBX9/f39/An9/Ag8BA2VudgZtZW1vcnkCAAEDBAMAAQEHEAIDbHo0AAEGc25hcHB5AAIK5QUDQwAgAkEITwRAA0AgACAA
IAJrKQMANwMAIABBCGoiACABSQ0ACwUDQCAAIAAgAmstAAA6AAAgAEEBaiIAIAFJDQALCwuBAwEKfwJAA0AgACABTw0BIAAtAAAhBiAAQQFqIQUgBkEE
diEHIAdBD0YEQANAIAUgAU8NAyAHQYCAgAhLDQMgBS0AACEJIAVBAWohBSAHIAlqIQcgCUH/AUYNAAsLIAUhCiAFIAdqQQJqIQUgBSABTw0BIAVBAmsv
AQAhDCAGQQ9xQQRqIQggCEETRgRAA0AgCEGAgIAISw0DIAUtAAAhCSAFQQFqIQUgBSABTw0DIAggCWohCCAJQf8BRg0ACwsgAiAHaiELIAxBAWsgCyAE
a08NASALIAhqIANLDQEgAiAK/QAEAP0LBAAgAiAK/QAEEP0LBBAgB0EgSwRAQSAhDQNAIAIgDWogCiANav0ABAD9CwQAIA1BEGoiDSAHSQ0ACwsgCyAI
aiECIAUhACAMQRBJBEAgCyACIAwQAAwBCwNAIAsgDGshDiALIA79AAQA/QsEACALIA79AAQQ/QsEECALIA79AAQg/QsEICALQTBqIgsgAkkNAAsMAAsL
IAAgAgubAgEIfwJAA0AgACABTw0BIAAtAAAhBiAGQQNxIQcgBkECdkEBaiEIIABBAWohBSAHRQRAIAhBPUsNAiAIQT1GBEAgBS0AAEEBaiEIIAVBAWoh
BQsgBSEKIAUgCGohBUEQIQkFIAdBA0YNAiAHQQFGIQwgBkEFdkEIdCAFLQAAciAFLwEAIAwbIQkgBkECdkEHcUEEaiAIIAwbIQggBSAHaiEFIAlBAWsg
AiAEa08NAiACIAlrIQoLIAUgAU8NASACIAhqIQsgCyADSw0BIAlBEEkEQCACIAsgCRAABQNAIAIgCv0ABAD9CwQAIAIgCv0ABBD9CwQQIApBIGohCiAC
QSBqIgIgC0kNAAsLIAshAiAFIQAMAAsLIAAgAgs=`;

/** Node.js has these classes, but its types lack them. */
declare const WebAssembly: {
  readonly Module: new (code: Uint8Array) => object;
  readonly Memory: new (pages: { initial: number }) => { readonly buffer: ArrayBuffer };
  readonly Instance: new (module: object, imports: object) => { readonly exports: FastLoops };
};

let compiled: object | undefined;

/** A memory is replaced instead of grown. Growing detaches its buffer, after which V8 checks every typed array. */
export function newWorkspace(bytesMin: number): Workspace {
  try {
    compiled ??= new WebAssembly.Module(Buffer.from(CODE, 'base64'));
    const memory = new WebAssembly.Memory({ initial: Math.ceil(bytesMin / PAGE_BYTES) });
    const loops = new WebAssembly.Instance(compiled, { env: { memory } }).exports;
    return { bytes: Buffer.from(memory.buffer), loops };
  } catch {
    // `--jitless` has no WebAssembly, and `ulimit -v` leaves no room for the addresses that a memory reserves.
    return { bytes: Buffer.alloc(bytesMin), loops: undefined };
  }
}
