/** A run of the simulator does not change the checkout, except to record the run. */
// @module-tag slow
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { KINDS, Plan } from './plan.ts';

const checkout = mkdtempSync(join(tmpdir(), 'logdrive-sim-'));
const ledger = join(checkout, 'test/sim/ledger.jsonl');
const git = (...words: string[]): string => execFileSync('git', words, { cwd: checkout, encoding: 'utf8' });
const sim = (...words: string[]): string =>
  execFileSync(process.execPath, [resolve('test/sim/main.ts'), '--seeds', '1', '--chaos-ms', '10', ...words], {
    cwd: checkout,
    encoding: 'utf8',
    stdio: 'pipe',
  });

beforeAll(() => {
  mkdirSync(join(checkout, 'test/sim'), { recursive: true });
  writeFileSync(ledger, '');
  git('init', '--quiet');
  git('add', '.');
  git('-c', 'user.name=test', '-c', 'user.email=test@example.invalid', 'commit', '--quiet', '--message', 'start');
});
afterAll(() => rmSync(checkout, { recursive: true }));

describe('npm run sim', () => {
  test('changes no file of the checkout', () => {
    expect(sim()).toContain('1 seeds passed, 0 failed');
    expect(git('status', '--porcelain')).toBe('');
  });

  test('refuses to leave out unknown kinds, and knows all kinds of all seeds', () => {
    expect(() => sim('--without', 'kill,nosuch')).toThrow(/unknown kinds: nosuch; known: kill, /);
    const kinds = Array.from({ length: 200 }, (_, seed) => new Plan({ seed }).kinds).flat();
    expect([...new Set(kinds)].filter((kind) => !KINDS.includes(kind))).toEqual([]);
  });

  test('records the run with --ledger', () => {
    sim('--ledger');
    expect(JSON.parse(readFileSync(ledger, 'utf8'))).toMatchObject({ from: 1, seeds: 1, failedSeeds: [] });
  });
});
