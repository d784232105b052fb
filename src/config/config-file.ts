/** Reads the configuration file of a node. */
import { LogError } from '../protocol/index.ts';
import type { ConfigFile } from './config.ts';
import { parseJsonc } from './jsonc.ts';
import { readTextFile } from './text-file.ts';

/** A file that cannot be read or parsed gives a `problem`, which loadConfig() reports together with all others. */
export function readConfigFile(path: string): ConfigFile {
  try {
    return { path, value: parseJsonc(readTextFile(path, '--config')) };
  } catch (error) {
    return { path, problem: LogError.is(error) ? error.message : `${path} ${(error as Error).message}` };
  }
}
