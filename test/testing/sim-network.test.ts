import { expect, test } from 'vitest';
import type { PeerHandler } from '../../src/api/index.ts';
import { SimNetwork } from '../../src/testing/sim-network.ts';

test('a link to a restarted peer goes down before the new link comes up', () => {
  // No time passes, so n1 does not notice that n2 has ended.
  const time = { nowMs: 0, add: () => ({ cancel: () => undefined }) };
  const network = new SimNetwork(time as unknown as SimNetwork['time'], ['n1', 'n2']);
  const events: string[] = [];
  const start = (id: string): void =>
    network.join(id).attach({
      onUp: (peer) => void events.push(`${id}: ${peer} is up`),
      onDown: (peer) => void events.push(`${id}: ${peer} is down`),
      identity: () => ({ nodeId: id }),
      admits: () => true,
    } satisfies Pick<PeerHandler, 'onUp' | 'onDown' | 'admits'> & { identity: unknown } as unknown as PeerHandler);
  start('n1');
  start('n2');
  network.connect('n2', 'n1');
  network.leave('n2');
  start('n2');
  network.connect('n2', 'n1');
  expect(events.filter((event) => event.startsWith('n1'))).toEqual(['n1: n2 is up', 'n1: n2 is down', 'n1: n2 is up']);
});
