/** Makes text from outside harmless for terminals and logs: control characters are shown, not obeyed. */

/** C0, DEL, C1, line and paragraph separators, and the marks that turn text around. */
const CONTROLS = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;

/** As JSON writes them. The text stays on one line. */
export function escapeControls(text: string): string {
  return text.replace(CONTROLS, escaped);
}

/** As escapeControls(), but newlines and tabs stay. */
export function escapeForTerminal(text: string): string {
  return text.replace(CONTROLS, (found) => (found === '\n' || found === '\t' ? found : escaped(found)));
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
