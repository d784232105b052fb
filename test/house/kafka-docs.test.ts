/** The manual lists every difference that the comparison with Kafka allows. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { DIFFERENCES } from '../kafka/oracle/differences.ts';

const textOf = (path: string): string => readFileSync(path, 'utf8').replaceAll(/\s+/g, ' ');

test('each allowed difference quotes a page on Kafka', () => {
  const list = ['docs/kafka-differences.md', 'docs/kafka-transactions.md'].map(textOf).join(' ');
  expect(DIFFERENCES.map(({ quote }) => quote).filter((quote) => !list.includes(quote))).toEqual([]);
});

test('the code that allows a difference still exists', () => {
  const places = DIFFERENCES.flatMap(({ allowedIn }) => (allowedIn === undefined ? [] : [allowedIn]));
  expect(places.filter(([file, code]) => !textOf(`test/kafka/oracle/${file}`).includes(code))).toEqual([]);
});
