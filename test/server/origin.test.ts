import { describe, expect, test } from 'vitest';
import { type OriginRule, originProblem, originWarner } from '../../src/server/socket/origin.ts';
import { World } from '../client/support/world.ts';
import { MemoryLogger } from './support/world.ts';

/** A node with a certificate, which other machines can reach. */
const rule: OriginRule = {
  origins: ['https://app.example'],
  ownNames: ['10.0.0.1', 'advertised.internal'],
  memberOrigins: (isTls) => [`${isTls ? 'https' : 'http'}://n2.internal:4437`],
  isCertified: (name) => name === 'n1.internal',
  isNameChecked: true,
};
const isServed = (headers: Record<string, string>, changes: Partial<OriginRule> & { isPlain?: true } = {}): boolean =>
  originProblem({ ...rule, ...changes }, headers, changes.isPlain !== true) === undefined;

test.each([
  ['https://n2.internal:4437', true],
  ['http://n2.internal:4437', false],
  ['https://n2.internal', false],
  ['https://n2.internal:4438', false],
  ['https://n2.internal.other.example:4437', false],
  ['null', false],
])('over TLS, a page of %s counts as that of a member: %s', (origin, expected) => {
  expect(isServed({ host: 'n1.internal:4437', origin })).toBe(expected);
});

describe('a request without an origin', () => {
  test.each([
    ['10.0.0.1:4437', true],
    ['192.168.7.7', true],
    ['[2001:db8::1]:4437', true],
    ['localhost:4437', true],
    ['advertised.internal:4437', true],
    ['n1.internal:4437', true],
    ['N1.Internal', true],
    ['app.example', true],
    ['rebound.example:4437', false],
    ['n1.internal.rebound.example', false],
    ['', false],
  ])('to the host "%s" is served: %s', (host, expected) => {
    expect(isServed({ host })).toBe(expected);
    // Other names may be those of a network without certificates.
    expect(isServed({ host }, { isNameChecked: false })).toBe(true);
  });

  const read = (
    site: string,
    mode: string,
    dest: string,
    more: Record<string, string> = {},
  ): Record<string, string> => ({
    host: 'n1.internal',
    'sec-fetch-site': site,
    'sec-fetch-mode': mode,
    'sec-fetch-dest': dest,
    ...more,
  });

  test.each([
    ['a page of the node itself', read('same-origin', 'cors', 'empty'), true],
    ['an address that was typed in', read('none', 'navigate', 'document'), true],
    ['a link on another site', read('cross-site', 'navigate', 'document'), true],
    ['a prefetch of a link', read('none', 'navigate', 'document', { 'sec-purpose': 'prefetch' }), false],
    ['a frame of another site', read('cross-site', 'navigate', 'iframe'), false],
    ['an image on another site', read('cross-site', 'no-cors', 'image'), false],
    ['a script of a neighbouring host', read('same-site', 'no-cors', 'script'), false],
  ])('by %s is served: %s', (_what, headers, expected) => {
    expect(isServed(headers)).toBe(expected);
    expect(isServed(headers, { isNameChecked: false, isPlain: true })).toBe(expected);
  });
});

describe('a page', () => {
  const from = (origin: string, host: string, isPlain?: true): boolean =>
    isServed({ origin, host }, isPlain && { isPlain });

  test('of the same host is served under the names of the node alone', () => {
    expect(from('https://n1.internal:4437', 'n1.internal:4437')).toBe(true);
    expect(from('https://rebound.example:4437', 'rebound.example:4437')).toBe(false);
    expect(from('https://n1.internal:4437', 'n1.internal:8000')).toBe(false);
  });

  test('that came in plain text may not use an encrypted connection, but a proxy may end TLS', () => {
    expect(from('http://n1.internal', 'n1.internal')).toBe(false);
    expect(from('http://n1.internal', 'n1.internal', true)).toBe(true);
    expect(from('https://n1.internal', 'n1.internal', true)).toBe(true);
  });

  test('of a listed origin is served', () => {
    expect(from('https://app.example', 'n1.internal')).toBe(true);
    expect(from('http://app.example', 'n1.internal')).toBe(false);
  });
});

test('each refused origin is logged once an hour, up to a limit', async () => {
  const [world, logger] = [new World(), new MemoryLogger()];
  const onRefused = originWarner({ ...world.platform, logger });
  const visit = (origin: string): boolean => isServed({ origin, host: 'n1.internal' }, { onRefused });
  for (const origin of ['https://app.example', 'http://localhost:5173', 'http://localhost:5173']) visit(origin);
  expect(logger.lines).toMatchObject([{ level: 'warn', fields: { origin: 'http://localhost:5173' } }]);
  for (let port = 1; port <= 200; port++) visit(`http://localhost:${port}`);
  expect(logger.lines).toHaveLength(100);
  await world.advance(3_600_000);
  visit('x'.repeat(1_000));
  expect(logger.lines[100]?.fields.origin).toHaveLength(300);
});
