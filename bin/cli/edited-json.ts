import { UsageError } from '../../src/base/usage-error.ts';
import { parseJsonc } from '../../src/config/jsonc.ts';

/**
 * Parses JSON that people may have edited: it allows comments and trailing commas, and refuses repeated keys.
 * @throws UsageError that names the file but does not quote its values, which may be secret.
 */
export function parseEditedJson(path: string, text: string): unknown {
  try {
    return parseJsonc(text);
  } catch (error) {
    throw new UsageError(`${path} ${(error as Error).message}`);
  }
}
