import { expect, test } from 'vitest';
import type { PeerHandler } from '../../../src/api/index.ts';
import type { LogError } from '../../../src/protocol/index.ts';
import { PeerNetwork } from './peer-network.ts';
import { SimProcess } from './process.ts';
import { onNewTick, Scheduler } from './scheduler.ts';

test.each([
  { exits: false, code: 'INTERNAL' },
  { exits: true, code: 'CONNECTION' },
])('a failure of a call reaches the caller only if the process survives it: %j', async ({ exits, code }) => {
  const scheduler = new Scheduler();
  // The notice that the process has ended is slower than any message that follows it.
  let latencyMs = 1;
  const network = new PeerNetwork({
    latencyMs: () => latencyMs,
    isCut: () => false,
    blockedUntilMs: () => 0,
    forged: (_from, _to, _group, bytes) => bytes,
  });
  const [caller] = ['n1', 'n2'].map((nodeId, at) => {
    const process = new SimProcess(nodeId, at, scheduler, 1, () => undefined);
    const peers = network.join(process, ['n1', 'n2']);
    const onCall = (): Promise<never> => {
      if (exits) {
        latencyMs = 10;
        process.end();
        network.leave(process);
        latencyMs = 1;
      }
      return Promise.reject(new Error('writing the log failed'));
    };
    const links = { admits: () => true, identity: () => ({ nodeId }), onUp: () => undefined, onDown: () => undefined };
    peers.attach({ ...links, onCall } as unknown as PeerHandler);
    return peers;
  });
  network.connect('n1', 'n2');
  const failed = caller!.call('n2', 'read', [], { timeoutMs: 100 }).catch((error: LogError) => error.code);
  await onNewTick(() => scheduler.run(200));
  expect(await failed).toBe(code);
});
