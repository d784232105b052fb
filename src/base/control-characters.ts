/** Makes untrusted strings safe for terminals and logs by escaping their control characters. */

/** C0, DEL, C1, line and paragraph separators, and the bidirectional controls. */
const CONTROLS = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;

/** Escapes control characters as JSON does. The result stays on one line. */
export function escapeControls(text: string): string {
  return text.replace(CONTROLS, escaped);
}

/** Like escapeControls(), but newlines and tabs stay. */
export function escapeForTerminal(text: string): string {
  return text.replace(CONTROLS, (found) => (found === '\n' || found === '\t' ? found : escaped(found)));
}

/** Like escapeForTerminal(), and indents every further line, so that none can pass for a message of its own. */
export function escapeMessage(text: string): string {
  return escapeForTerminal(text).replace(/\n(?! {2}|\n|$)/g, '\n  ');
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
