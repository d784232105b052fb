/** The rules for input with one JSON object per line, which NDJSON uploads and `produce --json` share. */

const BLANKS = [0x09, 0x0d, 0x20];
const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf];

export function isBlankLine(line: Uint8Array): boolean {
  const start = BYTE_ORDER_MARK.every((byte, at) => line[at] === byte) ? BYTE_ORDER_MARK.length : 0;
  return line.every((byte, at) => at < start || BLANKS.includes(byte));
}

/** Explains a line that is no record by the layout of the input, if that is the cause. */
export function layoutAdvice(line: Uint8Array): string | undefined {
  const text = new TextDecoder().decode(line).trim();
  if (/^\[\s*(\{|$)/.test(text))
    return "the input looks like a JSON array, but must have one object per line (convert it with jq -c '.[]')";
  if (text === '{') return 'an object spans several lines, but must be on one (convert the input with jq -c .)';
  if (/\}[ \t]*\r\s*\{/.test(text))
    return "the lines end with CR, but must end with LF or CRLF (convert them with tr '\\r' '\\n')";
  return undefined;
}
