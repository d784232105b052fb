/** docs/configuration.md and the table of src/config/keys.ts name the same keys, defaults and ranges. */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { CONFIG_KEYS, type ConfigKey } from '../../src/config/keys.ts';

const document = readFileSync('docs/configuration.md', 'utf8');

/** The row of a key in the document. */
function rowOf({ key, flag, env, default: standard, range, description }: ConfigKey): string {
  const shown = standard === undefined ? '' : `\`${JSON.stringify(standard)}\``;
  return `| \`${key}\` | \`--${flag}\` | \`${env}\` | ${shown} | ${range.replaceAll(' | ', ', ')} | ${description} |`;
}

describe('the configuration', () => {
  test('has one documented row for each key, in the order of the table, with the keys for experts behind the others', () => {
    const [usual, forExperts] = document
      .split('\n## Keys for experts\n')
      .map((part) => part.split('\n').filter((line) => /^\| `[a-z]/.test(line)));
    const due = CONFIG_KEYS.map(rowOf);
    expect(usual).toEqual(due.filter((row) => !forExperts!.includes(row)));
    expect(forExperts).toEqual(due.filter((row) => !usual!.includes(row)));
  });

  test('names the unit of every number', () => {
    const numbers = CONFIG_KEYS.filter(({ type }) => type === 'integer').map(({ key }) => key);
    expect(
      numbers.filter(
        (key) => !/(Ms|Level|Bytes|BytesPerSecond)(Min|Max)?$|Percent$|partitions$|(connections|topics)Max$/.test(key),
      ),
    ).toEqual([]);
  });

  test('has unique keys, flags and environment variables', () => {
    for (const name of ['key', 'flag', 'env'] as const) {
      expect(new Set(CONFIG_KEYS.map((row) => row[name])).size).toBe(CONFIG_KEYS.length);
    }
  });

  test('every key is described by a sentence', () => {
    expect(CONFIG_KEYS.filter(({ description }) => !/^[`A-Z].*\.$/.test(description)).map(({ key }) => key)).toEqual(
      [],
    );
  });
});
