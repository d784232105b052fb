/**
 * Only a few files use the real clock, timers, randomness and environment, so that everything else runs on simulated
 * ones. The modules below the server get them through the interfaces of src/base/env.ts.
 */
import { describe, expect, test } from 'vitest';
import { readSources } from './sources.ts';

const deterministic = readSources([
  'src/raft',
  'src/machines',
  'src/partition',
  'src/cluster',
  'src/node',
  'src/broker',
  'src/api',
  'src/features',
  'src/protocol',
  'src/client',
  'storage',
]);

interface Ban {
  readonly what: string;
  readonly pattern: RegExp;
  /** Files that may use it. */
  readonly allowed: readonly string[];
}

/**
 * The two platforms of the client provide the real clock, timers and randomness, as src/server/node-env.ts does for a
 * node.
 */
const PLATFORMS: readonly string[] = [
  'src/client/connection/platform-node.ts',
  'src/client/connection/platform-browser.ts',
];

/** A lock between processes waits in real time. Simulated disks have locks of their own. */
const REAL_LOCK = 'storage/disk/lock.ts';

const BANS: readonly Ban[] = [
  {
    what: 'reads a clock',
    pattern: /\bDate\.now\(|\bnew Date\(\)|\bperformance\.now\(|\bhrtime\b/,
    allowed: PLATFORMS,
  },
  {
    what: 'uses randomness',
    pattern: /\bMath\.random\(|\brandomUUID\(|\bgetRandomValues\(/,
    allowed: PLATFORMS,
  },
  {
    what: 'starts a timer',
    pattern: /(?<![.#\w])(setTimeout|setInterval|setImmediate)\(/,
    allowed: [...PLATFORMS, REAL_LOCK],
  },
  {
    what: 'reads the environment',
    pattern: /\bprocess\.(env|argv|exit)\b/,
    allowed: ['src/client/connection/environment.ts'],
  },
  { what: 'prints', pattern: /\bconsole\.\w+\(/, allowed: ['src/client/connection/platform-browser.ts'] },
];

const lineOf = (code: string, at: number): number => code.slice(0, at).split('\n').length;

describe('determinism', () => {
  test.each(BANS)('nothing below the server $what', ({ pattern, allowed }) => {
    const found = deterministic
      .filter((file) => !allowed.includes(file.path))
      .flatMap((file) => {
        const match = pattern.exec(file.code);
        return match === null ? [] : [`${file.path}:${lineOf(file.code, match.index)}: ${match[0]}`];
      });
    expect(found).toEqual([]);
  });
});
