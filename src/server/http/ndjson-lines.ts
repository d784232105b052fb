/** A body cut into lines at \n alone, while it arrives. The \n is not part of a line; the last one may lack it. */
import { LogError } from '../../protocol/index.ts';
import { GatheredBytes } from '../socket/gathered-bytes.ts';

/**
 * Yields the lines that end in each chunk together, because a promise for each line would cost as much as parsing it.
 * @throws LogError TOO_LARGE with `line` once a line is longer than `lineBytesMax`: memory stays bounded whatever is
 * sent.
 */
export async function* splitLines(
  body: AsyncIterable<Uint8Array>,
  lineBytesMax: number,
  onHalfLine: (bytes: number) => void,
): AsyncGenerator<Iterable<Uint8Array>> {
  /** The bytes of the incomplete line. */
  const begun = new GatheredBytes(onHalfLine);
  let line = 1;
  const take = (tail: Uint8Array): Uint8Array => {
    line++;
    if (begun.byteLength === 0) return tail;
    begun.push(tail);
    return begun.take();
  };
  function* linesOf(chunk: Uint8Array): Generator<Uint8Array> {
    let start = 0;
    for (let end = chunk.indexOf(0x0a); end !== -1; end = chunk.indexOf(0x0a, start)) {
      yield take(chunk.subarray(start, end));
      start = end + 1;
    }
    if (start === chunk.byteLength) return;
    begun.push(chunk.subarray(start));
    if (begun.byteLength > lineBytesMax) {
      const details = { limitBytes: lineBytesMax, line };
      throw new LogError('TOO_LARGE', `a line is over ${lineBytesMax} bytes`, { details });
    }
  }
  for await (const chunk of body) yield linesOf(chunk);
  if (begun.byteLength > 0) yield [take(new Uint8Array(0))];
}
