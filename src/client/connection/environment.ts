/** Defaults of connect() from the environment, so that a deployment needs no change of the program. */
import { variableIn } from '../../config/text.ts';
import { certificateReader } from '../../config/text-file.ts';
import type { ConnectOptions } from './options.ts';

/** The options, completed by LOGDRIVE_TOKEN and LOGDRIVE_CA. @throws LogError INVALID for a file that cannot be
 *  read. */
export function withEnvironment(options: ConnectOptions): ConnectOptions {
  const [token, path] = ['LOGDRIVE_TOKEN', 'LOGDRIVE_CA'].map((name) => variableIn(process.env, name));
  // Refused when the client checks its options.
  if (typeof options !== 'object' || options === null) return options;
  return {
    ...options,
    ...(options.auth === undefined && token !== undefined && { auth: { token } }),
    ...(options.ca === undefined && path !== undefined && { ca: certificateReader(path, 'LOGDRIVE_CA') }),
  };
}
