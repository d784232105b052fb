/** Warnings that a client writes only once, however often their cause recurs. */
import type { Platform } from '../connection/platform.ts';
import type { TopicDirectory } from '../connection/topic-directory.ts';

export interface WarningHost {
  readonly platform: Pick<Platform, 'warn'>;
  readonly directory: TopicDirectory;
}

/** The lines that were written, by the directory of their client. */
const WARNED = new WeakMap<TopicDirectory, Set<string>>();

export function warnOnce({ platform, directory }: WarningHost, line: string): void {
  const warned = WARNED.get(directory) ?? new Set();
  if (!warned.has(line)) platform.warn(line);
  WARNED.set(directory, warned.add(line));
}
