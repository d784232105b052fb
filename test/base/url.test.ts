import { expect, test } from 'vitest';
import { urlIn } from '../../src/base/url.ts';

test('a name with an umlaut stays one, however many were looked at', () => {
  // As often as it takes until V8 has optimized it.
  for (let count = 0; count < 100_000; count += 1) urlIn('https://shop.example/');
  expect(urlIn('https://bücher.example')?.host).toBe('xn--bcher-kva.example');
  expect(urlIn('bücher')).toBeUndefined();
});
