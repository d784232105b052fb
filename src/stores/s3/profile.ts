/** The selected profile in the two files of the AWS tools, as it was when the store was opened. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readProfile, type Variable } from './credentials.ts';

export interface ProfileValue {
  /** The first word of the value. */
  readonly value: string;
  readonly path: string;
}

export class Profile {
  readonly name: string;
  /** The credentials file that a variable names, or else the one in the home folder if it exists. */
  readonly sharedFile: string | undefined;
  readonly #values = new Map<string, ProfileValue>();

  /** @param givenFile A credentials file that replaces the shared one. */
  constructor(givenFile: string | undefined, variable: Variable, warn: (line: string) => void) {
    const inHome = (name: string): string | undefined => {
      const home = variable('HOME');
      return home !== undefined && existsSync(join(home, name)) ? join(home, name) : undefined;
    };
    this.name = variable('AWS_PROFILE') ?? 'default';
    this.sharedFile = variable('AWS_SHARED_CREDENTIALS_FILE') ?? inHome('.aws/credentials');
    for (const path of [variable('AWS_CONFIG_FILE') ?? inHome('.aws/config'), givenFile ?? this.sharedFile]) {
      if (path === undefined || !existsSync(path)) continue;
      try {
        for (const [name, value] of readProfile(path, this.name, 'the AWS profile')) {
          this.#values.set(name, { value, path });
        }
      } catch (error) {
        // The keys may be elsewhere.
        warn((error as Error).message);
      }
    }
  }

  get(name: string): ProfileValue | undefined {
    return this.#values.get(name);
  }
}
