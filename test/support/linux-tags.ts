/** The tags of tests that some platform cannot run. A tag says why, and skips its tests there, but never on Linux. */
import type { TestTagDefinition } from 'vitest/config';

function needs(name: string, description: string, ...others: readonly NodeJS.Platform[]): TestTagDefinition {
  const canRun = process.platform === 'linux' || others.includes(process.platform);
  return { name: `needs-${name}`, description, ...(!canRun && { skip: true }) };
}

export const LINUX_TAGS: readonly TestTagDefinition[] = [
  needs('proc', 'It needs /proc.'),
  needs('o-dsync', 'Only Linux writes the log with O_DSYNC.'),
  needs('loopback-range', 'macOS has only the loopback address 127.0.0.1.', 'win32'),
  needs('sh', 'It runs a POSIX shell.', 'darwin'),
  needs('devices', 'It needs /dev/null or /dev/zero.', 'darwin'),
  needs('symlinks', 'On Windows, only administrators can create symbolic links.', 'darwin'),
  needs('owners', 'Files have no user id on Windows.', 'darwin'),
];
