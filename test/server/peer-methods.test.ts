/** The simulated network sends the name of a method, so only these tests notice a method without a number. */
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import type { AnyCalls } from '../../src/cluster/index.ts';
import { METHODS } from '../../src/server/peers/link.ts';

const SOURCE = new URL('../../src/', import.meta.url);

test('every method of every table of calls has a number on the wire, and no number is unused', async () => {
  const methods = new Set<string>();
  const files = readdirSync(SOURCE, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'));
  for (const file of files) {
    const text = readFileSync(new URL(file, SOURCE), 'utf8');
    if (!/(?<!function )\bdefineCalls[<(]/.test(text)) continue;
    const names = [...text.matchAll(/^export const (\w+)\b.* = defineCalls[<(]/gm)].map(([, name]) => name!);
    expect(names, `${file} exports its tables of calls`).toHaveLength(text.match(/\bdefineCalls[<(]/g)!.length);
    const tables: Readonly<Record<string, AnyCalls>> = await import(fileURLToPath(new URL(file, SOURCE)));
    for (const name of names) for (const { method } of Object.values(tables[name]!)) methods.add(method);
  }
  expect([...methods].sort()).toEqual([...METHODS].sort());
});

test('the first methods keep their numbers', () => {
  const released = `append read read-index catalog status transfer trim snapshot fetch-entry birth rejoin lost-acks
    coordinator take relay streams overview later outbox`.split(/\s+/);
  expect(METHODS.slice(0, released.length)).toEqual(released);
});
