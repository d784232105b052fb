/** The platforms on which the workflow runs. TEST_PLATFORMS selects them by name, separated by commas. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';

export const TOOLS: string = join(process.env.TEST_TOOLS ?? '', 'platforms');
export const WINE: string = join(TOOLS, 'debian13/usr/lib/wine/wine64');
export const HAS_TOOLS: boolean = existsSync(join(TOOLS, 'installed-by'));

export interface Target {
  readonly name: string;
  /** The command that starts Node.js. */
  readonly node: readonly [program: string, ...args: string[]];
  /** What a program there reports: its platform and processor. */
  readonly reports: string;
  /** The modes of imitate.cjs. */
  readonly imitates: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly electionMs?: number;
}

const STAND_INS: readonly Target[] = [
  {
    name: 'windows',
    node: [WINE, join(TOOLS, 'windows/bin/node.exe')],
    reports: 'win32 x64',
    imitates: ['open-folders', 'scanner', 'ctrl-c'],
  },
  {
    name: 'macos',
    // A shell of macOS starts with this limit of open files.
    node: ['sh', '-c', 'ulimit -Sn 256 && exec "$0" "$@"', process.execPath],
    reports: `darwin ${process.arch}`,
    imitates: ['macos'],
  },
  {
    name: 'arm64',
    node: [join(TOOLS, 'node-arm64')],
    reports: 'linux arm64',
    imitates: ['wrapper'],
    env: { NODE_WRAPPER: join(TOOLS, 'node-arm64') },
    electionMs: 6_000,
  },
];

/** This machine as it is, for the jobs that run on real platforms. */
export const NATIVE: Target = {
  name: 'native',
  node: [process.execPath],
  reports: `${process.platform} ${process.arch}`,
  imitates: process.platform === 'win32' ? ['ctrl-c'] : [],
};

function targetOf(name: string): Target {
  const targets = [...STAND_INS, NATIVE];
  const target = targets.find((one) => one.name === name);
  if (target !== undefined) return target;
  throw new Error(`TEST_PLATFORMS must list some of ${targets.map((one) => one.name).join(', ')}, not '${name}'`);
}

export const TARGETS: readonly Target[] = process.env.TEST_PLATFORMS?.split(',').map(targetOf) ?? STAND_INS;
