/** Users search the upgrade notes for the message that they see, so the notes quote only messages that exist. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { ROOT, readSources } from './sources.ts';

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** The quoted texts in the first column of the newest upgrade notes. */
function quotedMessages(): string[] {
  const notes = read('CHANGELOG.md')
    .split(/^### Upgrading to .*$/m)[1]!
    .split(/^### /m)[0]!;
  const symptoms = [...notes.matchAll(/^\|([^|]*)\|/gm)].map(([, cell]) => cell!.replaceAll(/`[^`]*`/g, ''));
  return symptoms.flatMap((symptom) => [...symptom.matchAll(/"([^"]+)"/g)].map(([, message]) => message!));
}

test('the upgrade notes quote messages of the product', () => {
  const sources = readSources(['src', 'bin']).map(({ code }) => code);
  const product = [...sources, read('docs/deploy/templates/checks.yaml')].join('\n');
  const messages = quotedMessages();
  expect(messages).not.toEqual([]);
  expect(messages.filter((message) => !product.includes(message))).toEqual([]);
});
