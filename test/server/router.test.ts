import { expect, test } from 'vitest';
import { Router } from '../../src/server/http/router.ts';

const PATTERNS = [
  '/',
  '/topics',
  '/topics/:topic',
  '/topics/:topic/records',
  '/topics/all/:what',
  '/files/*',
  '/files/:name/info',
];

function find(path: string) {
  const router = new Router();
  for (const pattern of PATTERNS) router.at(pattern, () => pattern);
  const found = router.find(path.slice(1).split('/'));
  return found && [found.value, found.params];
}

test.each([
  ['/', '/', {}],
  ['/topics', '/topics', {}],
  ['/topics/orders', '/topics/:topic', { topic: 'orders' }],
  ['/topics/', '/topics/:topic', { topic: '' }],
  ['/topics/all', '/topics/:topic', { topic: 'all' }],
  ['/topics/all/records', '/topics/all/:what', { what: 'records' }],
  ['/topics/orders/records', '/topics/:topic/records', { topic: 'orders' }],
  ['/files/a', '/files/*', { '*': 'a' }],
  ['/files/a/b/', '/files/*', { '*': 'a/b/' }],
  ['/files/a/info', '/files/:name/info', { name: 'a' }],
])('%s is %s', (path, pattern, params) => {
  expect(find(path)).toEqual([pattern, params]);
});

test.each(['/topic', '/files', '/topics/orders/records/', '/topics/orders/other'])('"%s" is invalid', (path) => {
  expect(find(path)).toBeUndefined();
});

test('a pattern keeps its value', () => {
  const router = new Router();
  const first = router.at('/topics/:topic', () => ({}));
  expect(router.at('/topics/:topic', () => ({}))).toBe(first);
});
