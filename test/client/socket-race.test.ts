import { expect, test } from 'vitest';
import { attemptsFor } from '../../src/client/connection/socket-race.ts';

const attempts = (addresses: string, turn: number): string[] => {
  const found = addresses.split(' ').map((address) => ({ address, family: address.includes(':') ? 6 : 4 }));
  return attemptsFor(found, turn).map((attempt) => attempt.map(({ address }) => address).join(' '));
};

test('each address leads its IP version once, even if the other version comes first', () => {
  expect(attempts('::1 b a', 0)).toEqual(['::1 b a', '::1 a b']);
  expect(attempts('::1 a', 0)).toEqual(['::1 a']);
});

test('later turns begin at each address, however the resolver rotates them', () => {
  expect(['c a b', 'b c a', 'a b c'].map((found, at) => attempts(found, at + 1)[0]![0])).toEqual(['b', 'c', 'a']);
});
