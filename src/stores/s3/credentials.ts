/** Reads the keys of a bucket from variables or from a credentials file. */

import { UsageError } from '../../base/usage-error.ts';
import { readTextFile } from '../../config/text-file.ts';

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

export type Variable = (name: string) => string | undefined;

/** Returns the current keys. A file is read at each call, so that its keys can be rotated. */
export type KeySource = (signal?: AbortSignal) => Credentials | Promise<Credentials>;

/** Returns the first word of each setting of a profile, by its name in lowercase. @throws LogError INVALID */
export function readProfile(path: string, profile: string, owner: string): ReadonlyMap<string, string> {
  const values = new Map<string, string>();
  let section = 'default';
  for (const line of readTextFile(path, owner).split(/\r?\n|\r/)) {
    section = /^\s*\[\s*(?:profile\s+)?(.*?)\s*\]/.exec(line)?.[1] ?? section;
    const [, name, value] = /^\s*(?:export\s+)?(\w+)\s*=\s*["']?([^\s"']+)/.exec(line) ?? [];
    if (section === profile && name !== undefined) values.set(name.toLowerCase(), value!);
  }
  return values;
}

export function readCredentials(path: string, profile: string): Credentials {
  const values = readProfile(path, profile, 'the S3 credentials');
  return credentialsIn(
    (name) => values.get(name),
    (name) => `${name} of profile "${profile}" in ${path}`,
  );
}

export function credentialsIn(lookUp: Variable, describe: (name: string) => string): Credentials {
  const optional = (name: string): string | undefined => {
    const value = lookUp(name);
    // The error for an invalid header would quote it.
    if (value === undefined || isKeyText(value)) return value;
    throw new UsageError(`${describe(name)} contains a space or a character that is not ASCII`);
  };
  const required = (name: string): string => {
    const value = optional(name);
    if (value === undefined) throw new UsageError(`${describe(name)} is missing`);
    return value;
  };
  const sessionToken = optional('aws_session_token');
  return {
    accessKeyId: required('aws_access_key_id'),
    secretAccessKey: required('aws_secret_access_key'),
    ...(sessionToken !== undefined && { sessionToken }),
  };
}

export function isKeyText(text: string): boolean {
  return /^[!-~]+$/.test(text);
}
