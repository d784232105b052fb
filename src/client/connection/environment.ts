/** Defaults of connect() from the environment, so that a deployment needs no change of the program. */
import { variableIn } from '../../config/text.ts';
import { certificateReader } from '../../config/text-file.ts';
import type { ConnectOptions } from './options.ts';

/**
 * Adds the defaults from LOGDRIVE_TOKEN and LOGDRIVE_CA to the options.
 * @throws LogError INVALID for a file that cannot be read.
 */
export function withEnvironment(options: ConnectOptions): ConnectOptions {
  const [token, path] = ['LOGDRIVE_TOKEN', 'LOGDRIVE_CA'].map((name) => variableIn(process.env, name));
  // The client refuses such a value when it checks its options.
  if (typeof options !== 'object' || options === null) return options;
  return {
    ...options,
    ...(options.auth === undefined && token !== undefined && { auth: { token } }),
    ...(options.ca === undefined && path !== undefined && { ca: certificateReader(path, 'LOGDRIVE_CA') }),
  };
}
