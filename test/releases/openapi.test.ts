/** Generated Java clients take all parameters by position, so even an optional new one breaks their callers. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { commitOf, hasReleased } from '../support/released.ts';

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

test.runIf(hasReleased).each(['0.6.0', '0.7.0', '0.8.0', '0.9.0', '0.10.0'] as const)(
  'the operations of %s keep their parameters; new options go into the body',
  (version) => {
    const released = execFileSync('git', ['show', `${commitOf(version)}:${FILE}`], { encoding: 'utf8' });
    expect(signaturesOf(readFileSync(FILE, 'utf8'))).toMatchObject(signaturesOf(released));
  },
);
