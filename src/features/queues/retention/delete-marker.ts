/** The record with which a node deletes a stream of steps, history or failed attempts. */
import { MARKER_HEADER, type NewRecord } from '../../../protocol/index.ts';

const DELETE_MARKER = { value: new Uint8Array(0), headers: [{ key: MARKER_HEADER, value: Buffer.from('delete') }] };

export function deleteMarkerOf(stream: string): NewRecord & { readonly key: Uint8Array } {
  return { ...DELETE_MARKER, key: Buffer.from(stream) };
}
