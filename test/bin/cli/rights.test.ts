import { expect, test, vi } from 'vitest';
import type { Invocation } from '../../../bin/cli/command.ts';
import { rightsOf, roleRightsOf } from '../../../bin/cli/rights.ts';

test.each([
  [
    ['orders, prices', 'a;b c'],
    ['orders', 'prices', 'a', 'b', 'c'],
  ],
  [['chats/Anna Maria~*, prices'], ['chats/Anna Maria~*', 'prices']],
])('the patterns in %j are %j', (given, read) => {
  const lists: Record<string, readonly string[]> = { read: given };
  const invocation: Partial<Invocation> = { given: () => ({}), list: (name) => lists[name] ?? [] };
  expect(rightsOf(invocation as Invocation)).toEqual({ read });
});

test.each([
  ['billing, shop::a/b', ['billing', 'shop::a/b'], 0],
  [String.raw`team\ a\ *`, ['team a *'], 0],
  [String.raw`a\,b\;c\\,d`, ['a,b;c\\', 'd'], 0],
  ['team a *', ['team', 'a', '*'], 1],
])('--names and --group read %s as %j, with %i warnings', (text, names, warnings) => {
  const lists: Record<string, readonly string[]> = { names: [text], group: [text], consumer: ['orders'] };
  const terminal: Partial<Invocation['terminal']> = { caution: vi.fn() };
  const invocation = { given: () => ({}), list: (name: string) => lists[name] ?? [], terminal } as Invocation;
  expect(rightsOf(invocation)).toEqual({ names });
  expect(terminal.caution).toHaveBeenCalledTimes(warnings);
  expect(roleRightsOf(invocation)).toEqual([{ read: ['orders'], names }]);
});
