import { expect, test } from 'vitest';
import { serveLag } from '../../../bin/commands/mirror/lag-server.ts';
import { logdrive } from '../../support/command.ts';

test('Prometheus gets the lag of each topic', async () => {
  const lag = new Map([['orders', 1.5]]);
  const { port, close } = await serveLag('127.0.0.1:0', () => ({ recoveryAge: () => lag, recordLag: () => new Map() }));
  const get = async (path: string): Promise<string> => (await fetch(`http://127.0.0.1:${port}${path}`)).text();
  expect(await get('/metrics')).toContain('\nlogdrive_mirror_lag_seconds{topic="orders"} 1.5\n');
  lag.set('orders', Number.POSITIVE_INFINITY);
  expect(await get('/metrics')).toContain('{topic="orders"} +Inf\n');
  expect(await get('/')).not.toContain('orders');
  close();
});

test('an address without a host is refused by its flag', async () => {
  const { code, stderr } = await logdrive(['mirror', '--from', 'a', '--to', 'b', '--metrics', ':4440']);
  expect([code, stderr]).toEqual([2, expect.stringContaining("--metrics must be host:port, not ':4440'")]);
});
