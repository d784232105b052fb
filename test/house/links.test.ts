/** Links in documents, messages and alerts lead to existing files and headings. */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, normalize } from 'node:path';
import { expect, test } from 'vitest';
import { commitOf, hasReleased, PREVIOUS } from '../support/released.ts';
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
function anchorOf(title: string): string {
  return title
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\s_-]/gu, '')
    .replace(/\s/g, '-');
}

function anchorsOf(path: string): string[] {
  return [...proseOf(path).matchAll(/^#+ +(.*)$/gm)].map(([, title]) => anchorOf(title!));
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

/** The folders whose messages, alerts and templates send a user to the manual. */
const SHIPPED = ['src', 'bin', 'storage', 'docs/deploy'];
/** `docs/page.md`, `docs/page.md#anchor` or `"Heading" in docs/page.md`. */
const REFERENCE = /(?:"([^"\n]+)" in )?(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g;

function brokenReferences(text: string): string[] {
  const references = [...text.matchAll(REFERENCE)];
  expect(references).not.toEqual([]);
  return references
    .filter(([, title, page, anchor = title && anchorOf(title)]) => {
      const anchors = ANCHORS.get(normalize(page!));
      return anchors === undefined || (anchor !== undefined && !anchors.includes(anchor));
    })
    .map(([reference]) => reference);
}

test('the references of the source and the deploy files to the manual work', () => {
  const files = SHIPPED.flatMap((folder) => readdirSync(join(ROOT, folder), { recursive: true, withFileTypes: true }));
  const texts = files.filter((file) => file.isFile()).map((file) => readFileSync(join(file.parentPath, file.name)));
  expect(brokenReferences(texts.join('\n'))).toEqual([]);
});

test.runIf(hasReleased)('the messages and alerts of the previous release still lead to the manual', () => {
  const search = ['grep', '-h', 'docs/.*[.]md', commitOf(PREVIOUS), '--', ...SHIPPED];
  const lines = execFileSync('git', search, { cwd: ROOT, encoding: 'utf8' });
  const withoutComments = lines.replace(/^\s*(\/?\*|\/\/).*$/gm, '');
  expect(brokenReferences(withoutComments)).toEqual([]);
});

test('the table of known limits leads to every page of limits, and says what the user gets and why', () => {
  const rows = proseOf('docs/known-limits.md')
    .split('\n## Limits that affect data\n')[1]!
    .split('\n')
    .filter((line) => /^\| (?!If |-)/.test(line));
  expect(rows.filter((row) => !/\]\(.*\|[^|]*(error|warning|nothing)[^|]*\| [A-Z][^|]+\. \|$/.test(row))).toEqual([]);
  const pages = readdirSync(join(ROOT, 'docs/limits'));
  expect(pages.filter((page) => !rows.some((row) => row.includes(`](limits/${page}#`)))).toEqual([]);
});
