/** The objects of an archive: their names and their format. See docs/internals/storage.md. */

export * from './coder.ts';
export * from './object-format.ts';
export * from './object-name.ts';
