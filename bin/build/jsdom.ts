/**
 * Lets the CommonJS bundles run in Jest's jsdom environment, which hides some globals of Node.js and replaces others.
 * There, a bundle takes them from the main context of the process. The globals of the test are not changed.
 */

export const IS_JSDOM = "typeof document === 'object' && globalThis.process?.getBuiltinModule !== undefined";

/** The code with which such a bundle starts. */
export const HOST_GLOBAL: string = `const hostGlobal = ${IS_JSDOM} ? globalThis.process.getBuiltinModule('node:vm').runInThisContext('globalThis') : globalThis;`;

const fromHost = (...names: string[]): Record<string, string> =>
  Object.fromEntries(names.map((name) => [name, `hostGlobal.${name}`]));

/** The option `define` of esbuild for the browser client: what browsers have, but jsdom lacks. */
export const WEB_GLOBALS: Record<string, string> = fromHost(
  'TextDecoder',
  'TextEncoder',
  'ReadableStream',
  'WritableStream',
);

/** The option `define` of esbuild for code that is written for Node.js. */
export const NODE_GLOBALS: Record<string, string> = {
  ...WEB_GLOBALS,
  ...fromHost('setImmediate', 'setInterval', 'setTimeout', 'clearImmediate', 'clearInterval', 'clearTimeout'),
  ...fromHost('crypto', 'fetch', 'performance', 'structuredClone', 'Uint8Array', 'URL', 'URLSearchParams'),
  globalThis: 'hostGlobal',
};
