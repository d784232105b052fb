// @module-tag slow
/** docs/openapi.json matches the table of operations and the types of its results. `UPDATE_DOCS=1` regenerates it. */
import { readFileSync, writeFileSync } from 'node:fs';
import SwaggerParser from '@apidevtools/swagger-parser';
import { expect, test } from 'vitest';
import { documentOf } from './openapi/document.ts';
import { readSchemas } from './openapi/schemas.ts';

const FILE = 'docs/openapi.json';

test('docs/openapi.json matches the operations and their types', () => {
  const text = `${JSON.stringify(documentOf(readSchemas()), undefined, 2)}\n`;
  if (process.env.UPDATE_DOCS === '1') writeFileSync(FILE, text);
  expect(readFileSync(FILE, 'utf8'), `UPDATE_DOCS=1 regenerates ${FILE}`).toBe(text);
});

test('docs/openapi.json is valid OpenAPI 3.1', async () => {
  await expect(SwaggerParser.validate(FILE)).resolves.toHaveProperty('openapi', '3.1.0');
});

test('responses have only forms that generated Go and Java clients can decode', async () => {
  const { paths = {} } = await SwaggerParser.dereference(FILE);
  const operations = Object.values(paths).flatMap((path) => Object.values<{ responses: object }>(path));
  const pending = new Set<object>(operations.map(({ responses }) => responses));
  for (const part of pending) {
    if ('content' in part) expect(Object.keys(part.content as object)).toHaveLength(1);
    if ('oneOf' in part) expect(part.oneOf).toEqual([expect.anything(), { type: 'null' }]);
    if ('properties' in part) expect(part).toHaveProperty('additionalProperties', true);
    for (const child of Object.values(part)) if (typeof child === 'object') pending.add(child);
  }
});
