/** The rules for input with one JSON object per line, which NDJSON uploads and `produce --json` share. */

const OPENING_BRACE = 0x7b;
const decoder = new TextDecoder();

export function isBlankLine(line: Uint8Array): boolean {
  // Almost every line begins with its object, and needs no decoding.
  return line[0] !== OPENING_BRACE && /^[ \t\r]*$/.test(decoder.decode(line));
}

/** Explains a line that is no record by the layout of the input, if that is the cause. */
export function layoutAdvice(line: Uint8Array): string | undefined {
  const text = decoder.decode(line).trim();
  if (/^\[\s*(\{|$)/.test(text))
    return "the input looks like a JSON array, but must have one object per line (convert it with jq -c '.[]')";
  if (text === '{') return 'an object spans several lines, but must be on one (convert the input with jq -c .)';
  if (/\}[ \t]*\r\s*\{/.test(text))
    return "the lines end with CR, but must end with LF or CRLF (convert them with tr '\\r' '\\n')";
  return undefined;
}
