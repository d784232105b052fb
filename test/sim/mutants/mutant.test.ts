import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { ROOT } from '../../house/sources.ts';
import { MUTANTS } from './all.ts';
import { patch } from './mutant.ts';

describe('the mutants', () => {
  test('have unique names', () => {
    const ids = MUTANTS.map(({ id }) => id);
    expect(new Set(ids).size).toBe(ids.length);
  });

  test.each(MUTANTS)('$id fits the current source: $mistake', (mutant) => {
    for (const file of new Set(mutant.edits.map((edit) => edit.file))) {
      expect(file).toMatch(/^(src|storage|bin)\//);
      const text = readFileSync(join(ROOT, file), 'utf8');
      expect(patch(text, file, mutant)).not.toBe(patch(text, file, undefined));
    }
  });
});

describe('patch()', () => {
  const mutant = { id: 'm', mistake: 'M.', edits: [{ file: 'src/a.ts', from: 'x()', to: 'y($&)' }] };

  test('replaces its text once, literally, and only in its file', () => {
    expect(patch('a; x(); b;', 'src/a.ts', mutant)).toBe('a; y($&); b;');
    expect(patch('a; x(); b;', 'src/b.ts', mutant)).toBe('a; x(); b;');
    expect(patch('a; x(); b;', 'src/a.ts', undefined)).toBe('a; x(); b;');
  });

  test('does not count comment lines', () => {
    expect(patch('a;\n  // why\n  x();\n', 'src/a.ts', mutant)).toBe('a;\n  y($&);\n');
  });

  test.each(['no such text', 'x(); x();'])('refuses a file that does not hold the text exactly once: %s', (text) => {
    expect(() => patch(text, 'src/a.ts', mutant)).toThrow(/^mutant m: the text to replace occurs [02] times in src\/a/);
  });
});
