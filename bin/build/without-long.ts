/**
 * Takes the place of the package `long` in bundles for browsers. That package compiles WebAssembly when it loads, which
 * a strict Content-Security-Policy reports as a violation. It is optional for protobufjs, and src/protocol/wire.ts
 * reads and writes 64-bit integers itself.
 */
export {};
