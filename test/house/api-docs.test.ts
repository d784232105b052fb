/** docs/reference/api matches the public types and their doc comments. `UPDATE_DOCS=1` regenerates it. */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { parseDocComment, splitDefault } from './api/doc-comment.ts';
import { renderPages } from './api/page.ts';
import { readPublicApi } from './api/public-api.ts';

const FOLDER = 'docs/reference/api';

test('docs/reference/api matches the public types', { tags: 'slow' }, () => {
  const pages = renderPages(readPublicApi());
  if (process.env.UPDATE_DOCS === '1') {
    rmSync(FOLDER, { recursive: true, force: true });
    mkdirSync(FOLDER);
    for (const [name, text] of pages) writeFileSync(`${FOLDER}/${name}`, text);
  }
  const advice = `UPDATE_DOCS=1 regenerates ${FOLDER}`;
  expect(readdirSync(FOLDER).toSorted(), advice).toEqual([...pages.keys()].toSorted());
  for (const [name, text] of pages) expect(readFileSync(`${FOLDER}/${name}`, 'utf8'), advice).toBe(text);
});

describe('a doc comment', () => {
  test('is split into paragraphs, code and tags', () => {
    const comment =
      '\n/**\n * Reads a\n * page.\n *\n *   read(1);\n *\n * Fast. @returns a page\n * @throws LogError CLOSED\n */\n';
    expect(parseDocComment(comment)).toEqual({
      paragraphs: [
        { isCode: false, text: 'Reads a page.' },
        { isCode: true, text: 'read(1);' },
        { isCode: false, text: 'Fast.' },
      ],
      tags: [
        { name: 'returns', text: 'a page' },
        { name: 'throws', text: 'LogError CLOSED' },
      ],
    });
  });

  test('keeps the items of a list apart', () => {
    const [list] = parseDocComment('/**\n * States:\n * - a: the\n *   first\n * - b\n */').paragraphs;
    expect(list?.text).toBe('States:\n- a: the first\n- b');
  });

  test('that describes the file is not attributed to the first declaration', () => {
    expect(parseDocComment('/** The file. */\n\n')).toEqual({ paragraphs: [], tags: [] });
  });

  test('gives the default of an option', () => {
    expect(splitDefault('The limit. Default: 1.5 MiB. 0 disables it.')).toEqual({
      description: 'The limit. 0 disables it.',
      standard: '1.5 MiB',
    });
  });
});
