/** Which names the patterns of a right cover. */
import { describe, expect, test } from 'vitest';
import {
  checkedPatterns,
  includesPattern,
  isCovered,
  isStreamCovered,
  mayDescribeTopic,
  mayKnowTopic,
} from '../../src/protocol/index.ts';

describe('a stream is covered', () => {
  test.each([
    ['chats/u42~*', 'u42~1', true],
    ['chats/u42~*', 'u42~', true],
    ['chats/u42~*', 'u42', false],
    ['chats/u42~*', 'u421~1', false],
    ['chats/u42', 'u42', true],
    ['chats/u42', 'u42~1', false],
    ['chats/a/b*', 'a/b/c', true],
    ['chats/a%2Fb', 'a/b', false],
    ['chats/*~1', '*~1', true],
    ['chats/*~1', 'u42~1', false],
    ['chats/*', 'u42', true],
    ['chats', 'u42', true],
    ['cha*', 'u42', true],
    ['chat/*', 'u42', false],
    ['chats2/*', 'u42', false],
  ])('by %s: %s, %s', (pattern, stream, isIncluded) => {
    expect(isStreamCovered([pattern], 'chats', stream)).toBe(isIncluded);
  });
});

test('a right on streams is none on the topic, and shows that it is there', () => {
  const rights = { read: ['chats/*'] };
  expect(isCovered(rights.read, 'chats')).toBe(false);
  expect([mayKnowTopic(rights, 'chats'), mayDescribeTopic(rights, 'chats')]).toEqual([true, false]);
  expect([mayKnowTopic(rights, 'chat'), mayKnowTopic(rights, 'chats2')]).toEqual([false, false]);
});

test.each([
  ['*', 'chats/u42~*', true],
  ['chats', 'chats/u42~*', true],
  ['cha*', 'chats/u42~*', true],
  ['chats/u*', 'chats/u42~*', true],
  ['chats/u42~*', 'chats/u42~1', true],
  ['chats/u42~*', 'chats/u*', false],
  ['chats/*', 'chats', false],
  ['chats/*', 'cha*', false],
  ['chats/*', 'chats2/a', false],
])('%s includes %s: %s', (pattern, other, isIncluded) => {
  expect(includesPattern(pattern, other)).toBe(isIncluded);
});

test('only whole topics have streams in a pattern, and only for three rights', () => {
  const valid = ['chats/u42~*', 'chats/a/b *', 'chats/ü'];
  for (const right of ['append', 'read', 'manage', 'logdrive.read']) expect(checkedPatterns(valid, right)).toBe(valid);
  for (const right of ['work', 'jobs']) expect(() => checkedPatterns(['chats/a'], right)).toThrow('"chats/a"');
  for (const pattern of ['cha*/a', 'chats/', '/a', '*/a', '.audit/a', 'chats/\ud800']) {
    expect(() => checkedPatterns([pattern], 'read'), pattern).toThrow('read: ');
  }
});

test('`names` takes any name of a group, with a star only at its end', () => {
  const valid = ['*', 'shop::billing', 'shop/a b*', 'ü'];
  expect(checkedPatterns(valid, 'names')).toBe(valid);
  for (const pattern of ['', 'a*b', '**', '.hidden', 'a\nb', '\ud800', '\ufeffa', 'ü'.repeat(128)]) {
    expect(() => checkedPatterns([pattern], 'names'), pattern).toThrow('is no name');
  }
});
