/** Heartbeats: when a silent connection is closed, and when a slow link explains the silence. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../src/client/records/codec.ts';
import { scene } from './support/setup.ts';

describe('heartbeats', () => {
  test('a silent idle node is left after two heartbeats; earlier if a response is awaited', async () => {
    const idle = await scene({ nodes: ['n1'], heartbeatMs: 4_000, discover: false });
    idle.cluster.node('n1').hang();
    await idle.world.advance(7_900);
    expect(idle.client.state).toBe('ready');
    await idle.world.advance(5_000);
    expect(idle.client.state).toBe('reconnecting');

    const busy = await scene();
    await busy.world.run(busy.client.topic('orders', utf8).tail());
    busy.cluster.node('n1').hang();
    busy.cluster.elect(busy.partition, 'n2');
    const startMs = busy.world.nowMs;
    await busy.world.run(busy.client.topic('orders', utf8).append({ value: 'a' }));
    expect(busy.world.nowMs - startMs).toBeLessThan(4_000);
  });

  test('silence before a request does not count', async () => {
    const { world, cluster, client } = await scene({ nodes: ['n1'] });
    const topic = client.topic('orders', utf8);
    await world.run(topic.append({ value: 'a' }));
    await world.advance(10_000);
    cluster.incoming = (session, frame) => {
      if (frame.message.kind !== 'append') return frame.message.kind === 'ping';
      world.platform.timers.after(2_000, () => cluster.handle(session, frame));
      return true;
    };
    await world.run(topic.append({ value: 'b' }));
    expect(cluster.connections).toBe(1);
  });

  test.for([
    { name: 'the node says that it arrives', what: 'append', afterMs: 8_000, isKept: true },
    { name: 'nothing is heard', what: 'append', afterMs: 8_000, isKept: false },
    { name: 'parts of it come', what: 'read', afterMs: 8_000, isKept: true },
    { name: 'nothing comes', what: 'read', afterMs: 4_000, isKept: false },
    { name: 'the runtime does not tell of parts', what: 'read', afterMs: 4_500, isKept: true },
    { name: 'the runtime does not tell of parts', what: 'read', afterMs: 8_000, isKept: false },
  ])('$what on a slow link, answered after $afterMs ms, $name: connection kept: $isKept', async (row) => {
    const { name, what, afterMs, isKept } = row;
    const { world, cluster, client } = await scene({ nodes: ['n1'], requestTimeoutMs: 30_000 });
    const topic = client.topic('orders', utf8);
    await world.run(topic.append({ value: 'a' }));
    const [session] = cluster.node('n1').sessions;
    const { link } = session!.socket;
    if (name === 'the runtime does not tell of parts') link.receivedBytes = undefined;
    // A PING stands behind what is on its way up, a PONG behind what comes down.
    cluster.incoming = (_, frame) => {
      if (frame.message.kind === 'ping') return true;
      world.platform.timers.after(afterMs, () => cluster.handle(session!, frame));
      return frame.message.kind !== 'pong';
    };
    world.platform.timers.every(1_000, () => {
      if (name === 'the node says that it arrives') session!.send(0, { kind: 'ping', nonce: 1 });
      if (name === 'parts of it come') link.receivedBytes! += 100_000;
    });
    const answer = what === 'append' ? topic.append({ value: 'b' }) : topic.read();
    answer.catch(() => {});
    await world.advance(afterMs + 1_000);
    expect(cluster.connections === 1).toBe(isKept);
  });

  test('a live node gets a PING in each heartbeat interval, and stays connected', async () => {
    const { world, cluster, client } = await scene({ nodes: ['n1'], heartbeatMs: 1_000 });
    await world.advance(10_500);
    const pings = cluster.received.filter(({ frame }) => frame.message.kind === 'ping').length;
    expect(pings).toBeGreaterThanOrEqual(8);
    expect(cluster.connections).toBe(1);
    expect(client.state).toBe('ready');
  });
});

describe('a reader in a page', () => {
  async function page(isHidden: boolean) {
    const wakers = new Set<() => void>();
    const onWake = (fn: () => void) => {
      wakers.add(fn);
      return { cancel: () => wakers.delete(fn) };
    };
    const opened = await scene({
      nodes: ['n1'],
      arrange(cluster) {
        Object.assign(cluster.world.platform, { page: { isHidden: () => isHidden, onWake } });
        cluster.outgoing = (session) => {
          session.socket.link.receivedBytes = undefined;
          return undefined;
        };
      },
    });
    await opened.world.run(opened.client.topic('orders', utf8).subscribe().started());
    return { ...opened, wakers };
  }

  test.each([
    { name: 'visible', isHidden: false, seconds: 10 },
    { name: 'hidden', isHidden: true, seconds: 31 },
  ])('that is $name leaves a hung node after $seconds s', async ({ isHidden, seconds }) => {
    const { world, cluster, client } = await page(isHidden);
    cluster.node('n1').hang();
    await world.advance(seconds * 1_000 - 500);
    expect(client.state).toBe('ready');
    await world.advance(1_000);
    expect(client.state).toBe('reconnecting');
  });

  test('that is hidden pings at most once per heartbeat, and probes when it wakes', async () => {
    const { world, cluster, client, wakers } = await page(true);
    await world.advance(61_000);
    expect(cluster.received.filter(({ frame }) => frame.message.kind === 'ping').length).toBeLessThanOrEqual(4);
    cluster.node('n1').hang();
    for (const wake of wakers) wake();
    await world.advance(5_100);
    expect(client.state).toBe('reconnecting');
    await world.run(client.close());
    expect(wakers.size).toBe(0);
  });
});
