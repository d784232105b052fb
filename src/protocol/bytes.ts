/** Bytes and text of records, as the runtime that made them may differ from the one that checks them. */

/**
 * Bytes that no other thread writes to. TypeScript 5.7 and newer distinguish them from those of shared memory, which
 * Blob, fetch() and Web Crypto refuse; older ones do not, and take this spelling all the same.
 */
export type Bytes = ReturnType<typeof Uint8Array.of>;

/** `instanceof` is not enough: an iframe, a vm context and Jest with jsdom each have their own Uint8Array. */
export function isBytes(value: unknown): value is Uint8Array {
  if (value instanceof Uint8Array) return true;
  return ArrayBuffer.isView(value) && Object.prototype.toString.call(value) === '[object Uint8Array]';
}

const LONE_SURROGATE = /\p{Surrogate}/u;

/**
 * What keeps text from being stored as it is: half of a pair of surrogates, such as an emoji that was cut in two. UTF-8
 * has no bytes for it, and an encoder puts a replacement character there and reports nothing.
 */
export function textProblem(text: string): string | undefined {
  const { isWellFormed } = text as { readonly isWellFormed?: () => boolean };
  // Browsers have had isWellFormed() only since 2023.
  if (isWellFormed === undefined ? !LONE_SURROGATE.test(text) : isWellFormed.call(text)) return undefined;
  return `has half of a character at index ${text.search(LONE_SURROGATE)}, as text has that was cut by its length`;
}

/** The first characters of a string, at most `max`, without half of one at the end. */
export function firstChars(text: string, max: number): string {
  const cut = text.slice(0, max);
  return cut.length < text.length ? cut.replace(/[\uD800-\uDBFF]$/, '') : cut;
}

/** The whole characters that fit into `max` bytes of UTF-8. The result is a well-formed copy. */
export function firstBytes(text: string, max: number): string {
  const bytes = new Uint8Array(max);
  return new TextDecoder().decode(bytes.subarray(0, new TextEncoder().encodeInto(text, bytes).written));
}
