import { expect, test } from 'vitest';
import { type ConfigInput, configOf } from '../../src/config/config.ts';
import { anonymousOf } from '../../src/server/anonymous.ts';

const REACHABLE = { listen: '0.0.0.0:4437', insecure: true } as const;

test.each<[string, ConfigInput, string]>([
  ['by default', {}, 'local'],
  ['with an advertised address of this machine', { advertise: 'localhost:80' }, 'local'],
  ['with an advertised address of another one', { advertise: 'log.example:80' }, 'no'],
  ['with TLS', { tls: { dir: '/tls' } }, 'no'],
  ['behind a proxy that ends TLS', { tls: { plaintext: 'yes' } }, 'no'],
  ['where other machines reach the node', { listen: '0.0.0.0:4437', tls: { dir: '/tls' } }, 'no'],
  ['on an insecure node', REACHABLE, 'yes'],
  ['on an insecure node with TLS', { ...REACHABLE, tls: { dir: '/tls' } }, 'yes'],
  ['if the configuration says no', { ...REACHABLE, auth: { anonymous: 'no' } }, 'no'],
  ['if the configuration says yes', { auth: { anonymous: 'yes' } }, 'yes'],
])('%s, clients without a token get everything by its rule', (_, input, expected) => {
  expect(anonymousOf(configOf(input))).toBe(expected);
});
