/**
 * JSON that people edit, with comments and trailing commas. Only the command line may import this file, because the
 * UMD build of jsonc-parser fails in a bundle, and applications bundle the library.
 */
import { getNodeValue, parseTree, visit } from 'jsonc-parser';

const OPTIONS = { allowTrailingComma: true };

/**
 * Refuses a repeated key, of which JSON.parse() would silently keep the last value. Keys are compared by their paths,
 * because a configuration may write `{ "log": { "level": … } }` also as `{ "log.level": … }`.
 * @throws SyntaxError whose message continues the name of the file. It quotes no value, because values may be secret.
 */
export function parseJsonc(text: string): unknown {
  if (text.trim() === '') throw new SyntaxError('is empty');
  const firstLines = new Map<string, number>();
  const repeats: string[] = [];
  visit(
    text,
    {
      onObjectProperty(name, _offset, _length, line, _column, parentPath) {
        const key = [...parentPath(), name].join('.');
        const firstLine = firstLines.get(key);
        if (firstLine === undefined) firstLines.set(key, line);
        else repeats.push(`${key} on line ${line + 1} (first on line ${firstLine + 1})`);
      },
      onError(_code, offset, _length, line, column) {
        const found = offset === text.length ? 'end' : 'character';
        throw new SyntaxError(`is not valid JSON: unexpected ${found} at line ${line + 1}, column ${column + 1}`);
      },
    },
    OPTIONS,
  );
  if (repeats.length > 0) throw new SyntaxError(`repeats the key ${repeats.join(', and ')}; give each key only once`);
  // The library's parse() would treat the key __proto__ as a prototype. The objects of a tree have no prototype, and
  // their clones have the usual one.
  return structuredClone(getNodeValue(parseTree(text, [], OPTIONS)!));
}
