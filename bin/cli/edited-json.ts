import { UsageError } from '../../src/base/usage-error.ts';
import { parseWithRepeatedKeys, replacedKeyWarning, withoutComments } from '../../src/config/text.ts';

/**
 * Parses JSON that people may have edited: it allows comments and trailing commas.
 * @throws UsageError that names the file but does not quote its content, which may be secret.
 */
export function parseEditedJson(path: string, text: string, warn: (line: string) => void): unknown {
  if (text.trim() === '') throw new UsageError(`${path} is empty`);
  try {
    const { value, replaced } = parseWithRepeatedKeys(withoutComments(text));
    for (const key of replaced) warn(`logdrive: ${replacedKeyWarning(path, key)}`);
    return value;
  } catch (error) {
    throw new UsageError(`${path} is not valid JSON: ${(error as Error).message}`);
  }
}
