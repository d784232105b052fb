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
