/** Reports what a command has changed, on stderr. A removal is a warning, so that --quiet does not hide it. */
import type { Terminal } from './terminal.ts';

/** Settings by the name of their flag. One that is not set is undefined. */
export type Settings = Readonly<Record<string, string | readonly string[] | undefined>>;

/** @param subject The owner of the settings, such as `topic orders`. */
export function reportChanges(terminal: Terminal, subject: string, before: Settings, after: Settings): void {
  const textOf = (value: Settings[string]): string => [value ?? []].flat().join(',') || 'none';
  const names = Object.keys({ ...before, ...after });
  const changed = names.filter((name) => textOf(before[name]) !== textOf(after[name]));
  if (changed.length === 0) terminal.info(`${subject}: no change${names.length === 1 ? ` of ${names[0]}` : ''}`);
  for (const name of changed) {
    const line = `${subject}: ${name} ${textOf(before[name])} -> ${textOf(after[name])}`;
    const kept = after[name] ?? [];
    const removed = typeof kept === 'string' ? [] : [before[name] ?? []].flat().filter((item) => !kept.includes(item));
    if (removed.length === 0) terminal.info(line);
    else terminal.caution(`warning: ${line} (removed${kept.length === 0 ? '' : ` ${textOf(removed)}`})`);
  }
}

/** Formats a setting that may be absent. */
export function ifSet<T>(value: T | null | undefined, format: (value: T) => string = String): string | undefined {
  return value === undefined || value === null ? undefined : format(value);
}
