/** Transfers between accounts in several partitions, with a queue of receipts, while nodes and services are killed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Client, connect, json } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { HANG_MS } from '../support/real-time.ts';
import { JournaledProcess } from './support/journaled-process.ts';
import { TestCluster } from './support/test-cluster.ts';

const PARTITIONS = 4;
const ACCOUNTS = 17;
const WAIT = { timeoutMs: 120_000 };

class Service extends JournaledProcess {
  #batches = 0;

  protected override note(): void {
    this.#batches++;
  }

  /** Waits for more batches than partitions, so that at least one commit has ended. */
  async works(): Promise<void> {
    const before = this.look().#batches;
    await eventually(() => this.look().#batches > before + PARTITIONS, { what: `${this.name} to work`, ...WAIT });
  }
}

function transferOf(id: number) {
  return { id, from: `a${id % ACCOUNTS}`, to: `a${(id + 1 + (id % 7)) % ACCOUNTS}`, amount: 1 + (id % 100) };
}

/** Appends transfers until the signal aborts. @returns their number. */
async function feed(client: Client, signal: AbortSignal): Promise<number> {
  const producer = client.topic('transfers', json()).producer();
  let count = 0;
  while (!signal.aborted) {
    const ids = Array.from({ length: 20 }, () => count++);
    await Promise.all([
      sleep(50),
      ...ids.map((id) => producer.send({ partition: id % PARTITIONS, value: transferOf(id) })),
    ]);
  }
  await producer.close();
  return count;
}

/** Compares the ledger and the receipts with the transfers. */
async function audit(client: Client, count: number) {
  const due = new Set(
    Array.from({ length: count }, (_, id) => transferOf(id)).flatMap(({ id, from, to, amount }) => [
      `${id} ${from} ${-amount}`,
      `${id} ${to} ${amount}`,
      `${id} receipt`,
    ]),
  );
  const [surplus, reordered] = [[] as string[], [] as string[]];
  const lastIds = new Map<string, number>();
  const find = (entry: string, id: number, target: string): void => {
    const route = `${id % PARTITIONS} to ${target}`;
    if (!due.delete(entry)) surplus.push(entry);
    if (id < (lastIds.get(route) ?? 0)) reordered.push(entry);
    lastIds.set(route, id);
  };
  const ledger = client.topic('ledger', json<{ id: number; amount: number }>());
  for await (const { key, value, partition } of ledger.subscribe({ to: 'tail' })) {
    find(`${value.id} ${key} ${value.amount}`, value.id, `ledger ${partition}`);
  }
  for await (const { value } of client.topic('receipts', json<number>()).subscribe({ to: 'tail' })) {
    find(`${value} receipt`, value, 'receipts');
  }
  return { missing: [...due], surplus, reordered };
}

/** Runs two services under load. Each round kills one of them together with the given nodes. */
async function runBank(nodes: number, exactlyOnce: boolean, rounds: readonly (readonly string[])[]) {
  await using cluster = await TestCluster.create({ nodes });
  await using client = await connect(cluster.servers, { connectTimeoutMs: HANG_MS, requestTimeoutMs: HANG_MS });
  for (const name of ['transfers', 'ledger']) await client.admin.ensureTopic({ name, partitions: PARTITIONS });
  await client.queue('receipts');
  const services: Service[] = [];
  const start = (): void => {
    const options = { servers: cluster.servers, exactlyOnce };
    services.push(new Service('transfer-service.mjs', cluster.dir, `service-${services.length}`, options));
  };
  const feeding = new AbortController();
  const fed = feed(client, feeding.signal);
  try {
    start();
    for (const ids of rounds) {
      const victim = services.at(-1)!;
      start();
      await services.at(-1)!.works();
      await victim.works();
      const killed = ids.map((id) => cluster.node(id));
      const [wasRunning] = await Promise.all([victim.kill(), ...killed.map((node) => node.kill())]);
      expect(wasRunning).toBe(true);
      for (const node of killed) node.start();
      await Promise.all(killed.map((node) => node.ready(WAIT.timeoutMs)));
    }
    feeding.abort();
    const count = await fed;
    const isDone = async (): Promise<boolean> => {
      if (!exactlyOnce) return (await audit(client, count)).missing.length === 0;
      const { partitions } = await client.admin.describeGroup('bank');
      return partitions.reduce((sum, { next = 0 }) => sum + next, 0) === count;
    };
    await eventually(isDone, { what: 'all transfers to be booked', pollMs: 500, ...WAIT });
    await services.at(-1)!.stop();
    return await audit(client, count);
  } finally {
    feeding.abort();
    await Promise.all(services.map((service) => service.kill()));
  }
}

test('each transfer is booked once and in order, although nodes and services are killed', {
  timeout: HANG_MS,
}, async () => {
  const rounds = [[], ['n1'], ['n2'], ['n3'], ['n1', 'n2', 'n3']];
  expect(await runBank(3, true, rounds)).toEqual({ missing: [], surplus: [], reordered: [] });
});

test('without exactlyOnce, the audit finds repeated entries after a kill', { timeout: HANG_MS }, async () => {
  expect((await runBank(1, false, [[]])).surplus).not.toEqual([]);
});
