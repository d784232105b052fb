/** Generated Java clients take all parameters by position, so even an optional new one breaks their callers. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { hasReleased, Released } from '../support/released.ts';

const FILE = 'docs/openapi.json';

interface Operation {
  operationId: string;
  parameters?: { name: string; schema: { type: string } }[];
}

function signaturesOf(document: string) {
  const operations = Object.values<object>(JSON.parse(document).paths).flatMap<Operation>(Object.values);
  return Object.fromEntries(
    operations.map(({ operationId, parameters = [] }) => [
      operationId,
      parameters.map(({ name, schema }) => `${name}: ${schema.type}`),
    ]),
  );
}

test.runIf(hasReleased)('the released operations keep their parameters; new options go into the body', async () => {
  const released = (await Released.build()).file(FILE);
  expect(signaturesOf(readFileSync(FILE, 'utf8'))).toMatchObject(signaturesOf(released));
});
