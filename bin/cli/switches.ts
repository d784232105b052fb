/**
 * Reads the switches of a command line. A switch is on or off as it was written, or it is refused: yargs takes every
 * value except `true` for false, which would turn `--dry-run=yes` into a real run.
 */
import { YES_NO } from '../../src/config/text.ts';
import type { Flags } from './command.ts';

export interface Switches {
  /** The last value of each switch that was given, by its long name. */
  readonly values: Readonly<Record<string, boolean>>;
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

interface WrittenFlag {
  /** The long or short name. */
  readonly name: string;
  readonly value: string | undefined;
}

/** @param words The words before `--`. */
export function readSwitches(words: readonly string[], flags: Flags): Switches {
  const values: Record<string, boolean> = {};
  const problems: string[] = [];
  const warnings: string[] = [];
  for (const [at, word] of words.entries()) {
    const next = words[at + 1] ?? '';
    for (const { name: written, value } of flagsIn(word)) {
      const name = Object.keys(flags).find((long) => long === written || flags[long]!.short === written);
      if (name === undefined || flags[name]!.kind !== 'switch') continue;
      // These are the only values that yargs takes from the next word.
      const takesNext = value === undefined && (next === 'true' || next === 'false');
      const isOn = YES_NO.get((takesNext ? next : (value ?? 'true')).toLowerCase());
      if (isOn === undefined) {
        problems.push(`--${name} takes ${[...YES_NO.keys()].join(', ')} or no value, not '${value}'`);
        continue;
      }
      if (value === undefined && !takesNext && /^(yes|no|on|off)$/i.test(next)) {
        warnings.push(`'${next}' is read as an argument. As the value of the switch, write --${name}=${next}.`);
      }
      if (values[name] === !isOn) warnings.push(`--${name} is both on and off: the last one applies.`);
      values[name] = isOn;
    }
  }
  return { values, problems, warnings };
}

/** A word has several flags if it joins short names, as `-qy` does. */
function flagsIn(word: string): readonly WrittenFlag[] {
  const [, negated] = /^--no-([^=]+)$/.exec(word) ?? [];
  if (negated !== undefined) return [{ name: negated, value: 'false' }];
  const [, long, value] = /^--([^=]+)(?:=(.*))?$/s.exec(word) ?? [];
  if (long !== undefined) return [{ name: long, value }];
  const [, letters = '', rest] = /^-([a-z]+)(.+)?$/is.exec(word) ?? [];
  return [...letters].map((name, at) => ({ name, value: at < letters.length - 1 ? 'true' : rest?.replace(/^=/, '') }));
}
