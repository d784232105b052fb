/** A compact text for sorted ranges of offsets: about a byte for each, where JSON takes 35. */

import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { firstWhere } from '../../base/binary-search.ts';
import { ByteReader, ByteWriter } from '../../base/byte-fields.ts';
import type { OffsetSpan } from '../../protocol/index.ts';

/** Far more than a page of an export needs. It bounds what a damaged text can allocate. */
const BYTES_MAX = 16 * 1024 * 1024;

export function packRanges(ranges: readonly OffsetSpan[]): string {
  const writer = new ByteWriter();
  let end = 0;
  for (const { first, last } of ranges) {
    writer.varint(first - end);
    writer.varint(last - first);
    end = last;
  }
  return deflateRawSync(writer.finish()).toString('base64');
}

export function unpackRanges(text: string): readonly OffsetSpan[] {
  const reader = new ByteReader(inflateRawSync(Buffer.from(text, 'base64'), { maxOutputLength: BYTES_MAX }));
  const ranges: OffsetSpan[] = [];
  while (!reader.isAtEnd) {
    const first = (ranges.at(-1)?.last ?? 0) + reader.varint();
    ranges.push({ first, last: first + reader.varint() });
  }
  return ranges;
}

/** @param spans In ascending order. */
export function covers(spans: readonly OffsetSpan[], offset: number): boolean {
  const span = spans[firstWhere(0, spans.length, (at) => spans[at]!.last >= offset)];
  return span !== undefined && span.first <= offset;
}
