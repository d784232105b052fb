/** Bytes that arrive in pieces of any size. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { GatheredBytes } from '../../src/server/socket/gathered-bytes.ts';

test('chunks of any size are joined in order, which empties the buffer', () => {
  const gathered = new GatheredBytes();
  const pieces = Array.from({ length: 3_000 }, (_, i) => Buffer.alloc(i % 7 === 0 ? 3_000 : i % 3, i));
  for (const piece of pieces) gathered.push(piece);
  const whole = Buffer.concat(pieces);
  expect(gathered.byteLength).toBe(whole.length);
  expect(gathered.take().equals(whole)).toBe(true);
  expect(gathered.byteLength).toBe(0);
  expect(gathered.take()).toHaveLength(0);
});

test('a hundred thousand pieces of a byte take little more than a hundred thousand bytes', { tags: 'slow' }, () => {
  setFlagsFromString('--expose-gc');
  const collectGarbage = runInNewContext('gc') as () => void;
  const gathered = new GatheredBytes();
  collectGarbage();
  const before = process.memoryUsage().heapUsed;
  for (let i = 0; i < 100_000; i++) gathered.push(new Uint8Array(1));
  collectGarbage();
  // Kept as they came they are more than 10 MB.
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(2_000_000);
  expect(gathered.take()).toHaveLength(100_000);
});
