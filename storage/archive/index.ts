/** The formats of the objects in an archive. See docs/storage.md. */

export * from './object-format.ts';
