/**
 * Removes the byte order mark that Windows editors and shells put in front of UTF-8 text. Rejects UTF-16, which has no
 * lines that end with the byte \n.
 */
import { UsageError } from '../../../src/base/usage-error.ts';

const UTF8_MARK = Buffer.from([0xef, 0xbb, 0xbf]);
const UTF16_MARKS = [Buffer.from([0xff, 0xfe]), Buffer.from([0xfe, 0xff])];
const MARKS = [UTF8_MARK, ...UTF16_MARKS];

/** The input without a UTF-8 byte order mark. @throws UsageError if it begins with that of UTF-16. */
export async function* withoutByteOrderMark(input: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  /** The first bytes, while they may be the beginning of a mark; undefined afterwards. */
  let begun: Buffer | undefined = Buffer.alloc(0);
  for await (const chunk of input) {
    if (begun === undefined) {
      yield chunk;
      continue;
    }
    const bytes: Buffer = begun.length === 0 ? chunk : Buffer.concat([begun, chunk]);
    if (UTF16_MARKS.some((mark) => startsWith(bytes, mark))) {
      throw new UsageError('standard input is UTF-16; convert it to UTF-8 first: iconv -f UTF-16 -t UTF-8');
    }
    if (MARKS.some((mark) => bytes.length < mark.length && startsWith(mark, bytes))) {
      begun = Buffer.from(bytes);
      continue;
    }
    begun = undefined;
    const text = startsWith(bytes, UTF8_MARK) ? bytes.subarray(UTF8_MARK.length) : bytes;
    if (text.length > 0) yield text;
  }
  if (begun !== undefined && begun.length > 0) yield begun;
}

function startsWith(bytes: Buffer, start: Buffer): boolean {
  return bytes.length >= start.length && bytes.subarray(0, start.length).equals(start);
}
