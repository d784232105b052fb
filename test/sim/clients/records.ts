/**
 * The records that clients append. The value of a record contains its id and shows damage; a tombstone or an empty
 * value has its id in a header. In a compacted topic the key follows from the id: most records share a few keys, so
 * that later ones replace them soon, and some have a key of their own.
 */

import type { RecordHeader } from '../../../src/protocol/index.ts';
import type { Sighting } from '../../../src/tools/crash-lab/history/index.ts';
import { crc32c } from '../../../storage/index.ts';
import type { SimTopic } from './client-world.ts';

const SHARED_KEYS = 10;
/** One record in this many has a key of its own. */
const OWN_KEY_EVERY = 8;
/** One record in this many is a tombstone, and another has an empty value that is not null. */
const EMPTY_EVERY = 6;
const ID_HEADER = 'id';
const DECODER = new TextDecoder();

export interface SimRecord {
  readonly value: string;
  readonly key?: string;
  readonly isNull?: boolean;
  readonly headers?: Readonly<Record<string, string>>;
}

/** `id`: unique in the run. */
export function recordOf({ compaction }: SimTopic, id: string, padding: number): SimRecord {
  const value = `${id}~${padding}~${'x'.repeat(padding)}`;
  if (compaction === undefined) return { value };
  const key = keyOf(id);
  if (formOf(id) === 'value') return { key, value };
  return { key, value: '', isNull: isTombstone(id), headers: { [ID_HEADER]: id } };
}

/** The keys of these records for the history. */
export function keysOf(
  { compaction }: SimTopic,
  ids: readonly string[],
): { readonly keys?: readonly string[]; readonly tombstones?: readonly string[] } {
  return compaction === undefined ? {} : { keys: ids.map(keyOf), tombstones: ids.filter(isTombstone) };
}

function keyOf(id: string): string {
  const sum = crc32c(Buffer.from(id));
  return sum % OWN_KEY_EVERY === 0 ? id : `k${sum % SHARED_KEYS}`;
}

function formOf(id: string): 'null' | 'empty' | 'value' {
  return (['null', 'empty'] as const)[Math.floor(crc32c(Buffer.from(id)) / 2 ** 8) % EMPTY_EVERY] ?? 'value';
}

function isTombstone(id: string): boolean {
  return formOf(id) === 'null';
}

interface SeenRecord {
  readonly offset: number;
  readonly key: string | Uint8Array | undefined;
  readonly value: string | Uint8Array;
  readonly headers: readonly RecordHeader[];
}

export function sightingOf({ offset, key, value, headers }: SeenRecord): Sighting {
  const header = headers.find((one) => one.key === ID_HEADER);
  const [id = '', length = '', padding = ''] =
    header === undefined ? textOf(value).split('~') : [textOf(header.value), '0', textOf(value)];
  const isWhole = padding.length === Number(length) && /^x*$/.test(padding);
  const hasItsKey = key === undefined || textOf(key) === keyOf(id);
  return isWhole && hasItsKey ? { offset, value: id } : { offset, value: id, isDamaged: true };
}

function textOf(text: string | Uint8Array): string {
  return typeof text === 'string' ? text : DECODER.decode(text);
}
