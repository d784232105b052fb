/** The log lines and metrics that docs/operations.md and docs/troubleshooting.md quote exist in the code. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { ROOT, readSources } from './sources.ts';

const PAGES = ['docs/operations.md', 'docs/troubleshooting.md'];
const DOCUMENT = PAGES.map((page) => readFileSync(join(ROOT, page), 'utf8')).join('\n');
const CODE = readSources(['src', 'bin']).map(({ code }) => code);

/** The quoted texts of the column "What you see". */
const quoted = [...DOCUMENT.matchAll(/^\|([^|]*)\|[^|]*\|[^|]*\|$/gm)].flatMap((row) =>
  [...row[1]!.matchAll(/`([^`]+)`/g)].map((match) => match[1]!),
);

describe('the manual for operators', () => {
  test('quotes metrics that exist', () => {
    const metrics = [...DOCUMENT.matchAll(/`(logdrive_[a-z_]+)`/g)].map((match) => match[1]!);
    expect(metrics.length).toBeGreaterThan(8);
    const documented = readFileSync(join(ROOT, 'docs/metrics.md'), 'utf8');
    for (const metric of metrics) expect(documented).toContain(`\`${metric}\``);
  });

  test('quotes log lines that exist', () => {
    const lines = quoted.filter((text) => /^[a-z]+ [a-z]+ /.test(text) && !text.startsWith('logdrive '));
    expect(lines.length).toBeGreaterThan(8);
    for (const line of lines)
      expect(
        CODE.some((text) => text.includes(line)),
        line,
      ).toBe(true);
  });
});
