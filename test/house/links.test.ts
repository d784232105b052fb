/** Links in documents lead to existing files and headings. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, normalize } from 'node:path';
import { expect, test } from 'vitest';
import { ROOT } from './sources.ts';

const documents = [
  ...readdirSync(ROOT).filter((name) => name.endsWith('.md')),
  ...['bench', 'docs', 'test'].flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.md'))
      .map((name) => join(folder, name)),
  ),
];

const proseOf = (path: string): string => readFileSync(join(ROOT, path), 'utf8').replace(/^```[\s\S]*?^```/gm, '');

/** Anchors as GitHub makes them: lower case, blanks as dashes, only letters and digits. */
function anchorsOf(path: string): string[] {
  return [...proseOf(path).matchAll(/^#+ +(.*)$/gm)].map(([, title]) =>
    title!
      .toLowerCase()
      .replace(/[^\p{L}\p{N}\s_-]/gu, '')
      .replace(/\s/g, '-'),
  );
}

const ANCHORS = new Map(documents.map((path) => [path, anchorsOf(path)]));

function brokenLinks(path: string): string[] {
  return [...proseOf(path).matchAll(/\]\(([^)\s]+)\)/g)].flatMap(([, link]) => {
    if (/^[a-z]+:/.test(link!)) return [];
    const [file, anchor] = link!.split('#') as [string, string | undefined];
    const target = file === '' ? path : normalize(join(dirname(path), file));
    if (!existsSync(join(ROOT, target))) return [`${path}: ${link}`];
    const isHeading = anchor === undefined || ANCHORS.get(target)?.includes(anchor);
    return isHeading ? [] : [`${path}: ${link}`];
  });
}

test('all links in the documents work', () => {
  expect(documents.flatMap(brokenLinks)).toEqual([]);
});
