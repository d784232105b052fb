/** The messages of a Durable Stream's JSON body, compared with JSON.parse(). */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parseJson } from '../../src/base/json.ts';
import { jsonElements } from '../../src/server/durable-streams/json-elements.ts';

const textsIn = (body: string): string[] => jsonElements(Buffer.from(body)).map((bytes) => `${Buffer.from(bytes)}`);

function outcomeOf(read: () => unknown): unknown {
  try {
    return { values: read() };
  } catch (error) {
    return { message: (error as Error).message };
  }
}

function expectLikeParser(body: Uint8Array): void {
  const expected = outcomeOf(() => [parseJson(body)].flat());
  let elements: Uint8Array[] = [];
  const outcome = outcomeOf(() => {
    elements = jsonElements(body);
  });
  // An element that the parser refuses must not pass for a refusal of the body.
  const found = 'message' in (outcome as object) ? outcome : { values: elements.map((bytes) => parseJson(bytes)) };
  expect(found, `${Buffer.from(body)}`).toEqual(expected);
}

const TOKENS = [
  ...'[]{},:"\\/ \n\t\f\0-+.eE019uaFgé\ufeff',
  ...['true', 'false', 'null', 'tru', '""', '"a":', '\\u00e9', '\\u00e', '\\n'],
];

test('each element keeps the bytes that the client wrote', () => {
  expect(textsIn('\ufeff [9007199254740993, {"a": [1e999]} ,"],\\""]')).toEqual([
    '9007199254740993',
    ' {"a": [1e999]} ',
    '"],\\""',
  ]);
  expect(textsIn(' {"a":1.0}\n')).toEqual([' {"a":1.0}\n']);
  expect(textsIn('[ ]')).toEqual([]);
});

test('nesting of any depth is accepted', () => {
  expect(textsIn(`${'['.repeat(200_000)}${']'.repeat(200_000)}`)).toHaveLength(1);
});

test('bytes that are not UTF-8 are refused', () => {
  expect(() => jsonElements(Buffer.from('["\xe9"]', 'latin1'))).toThrow('it is binary');
});

test('every change of one token has the outcome that it has for JSON.parse()', { tags: 'slow' }, () => {
  for (const text of ['[-10.5e+1,{"a":[],"b":{ }},"\\u00e9\\n",null]', '{"a":[0,true]}', '[]']) {
    for (let at = 0; at <= text.length; at++) {
      for (const token of ['', ...TOKENS]) {
        for (const cut of [0, 1]) expectLikeParser(Buffer.from(text.slice(0, at) + token + text.slice(at + cut)));
      }
    }
  }
});

test('random bodies have the outcome that they have for JSON.parse()', async () => {
  const soup = fc.array(fc.constantFrom(...TOKENS), { maxLength: 8 }).map((tokens) => tokens.join(''));
  const bodies = fc.oneof(
    fc.json({ stringUnit: 'binary' }),
    soup,
    soup.map((text) => `[${text}]`),
  );
  await fc.assert(
    fc.property(bodies, (text) => expectLikeParser(Buffer.from(text))),
    { numRuns: 1_000 },
  );
});
