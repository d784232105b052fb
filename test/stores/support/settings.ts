import type { S3Options } from '../../../src/stores/s3/options.ts';
import { type S3Settings, s3SettingsOf } from '../../../src/stores/s3/settings.ts';

/** The settings of a command that sees only these variables. A warning fails the test, unless `warn` takes it. */
export function settingsOf(
  location: string,
  env: object,
  options: S3Options = {},
  warn: (line: string) => void = (line) => fail(new Error(line)),
): S3Settings {
  const nameOf = (option: string): string => `--${option}`;
  return s3SettingsOf(location, options, { env: { ...env }, nameOf, warn, onUnreadableKeys: fail });
}

function fail(error: Error): never {
  throw error;
}
