/** Most producers are not idempotent by default, so the retry of a refused batch would land behind later batches. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { sampleProcess } from '../../../bench/process-use.ts';
import { whilePaused } from '../../processes/support/paused.ts';
import { eventually } from '../../support/eventually.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import { WAIT_MS } from '../support/program.ts';
import { CLIENTS, driverOf, HAS_CLIENTS, nameOf } from './drivers.ts';

/** The node is stopped for most of each round, as under an exhausted CPU quota. */
const STOPPED_MS = 300;
/** CPU time, because a node on a busy machine would finish no tick in so little elapsed time. */
const QUOTA_SECONDS = 0.015;
const POLL_MS = 5;
const WRITE_EVERY_MS = 20;
const VALUE = 'x'.repeat(400);

// One node, because a stall of the machine can cause an election, after which Kafka does not keep the order either.
test.skipIf(!HAS_CLIENTS)('producers with default settings keep their order on a node without CPU time', async () => {
  await using cluster = await ListenerCluster.start({ nodes: 1 });
  const node = cluster.nodes[0]!;
  for (const client of CLIENTS) await cluster.client.admin.ensureTopic({ name: nameOf(client) });
  const producers = CLIENTS.map((client) => driverOf(client, cluster)('produce', nameOf(client)));
  const keys: string[] = [];
  const write = (count: number): void => {
    const added = Array.from({ length: count }, (_, at) => String(keys.length + at));
    keys.push(...added);
    for (const producer of producers) producer.write(added.map((key) => `${key} ${VALUE}`));
  };
  const cpuSeconds = async (): Promise<number> => (await sampleProcess(node.pid!)).cpuSeconds;
  const starve = async (): Promise<void> => {
    const before = await whilePaused(node, () => sleep(STOPPED_MS).then(cpuSeconds));
    while ((await cpuSeconds()) - before < QUOTA_SECONDS) await sleep(POLL_MS);
  };
  write(100);
  for (const [at, client] of CLIENTS.entries()) {
    await producers[at]!.until('its first record', async () => (await cluster.read(nameOf(client))).length > 0);
  }

  const writing = setInterval(() => write(2), WRITE_EVERY_MS);
  try {
    // The node refuses the appends of logdrive's own clients, whose retries keep their order.
    while (!node.log.includes('"refused":"appends"')) await starve();
    for (let round = 0; round < 6; round++) await starve();
    await eventually(() => node.log.includes('"accepted":"appends"'), { what: 'the recovery', timeoutMs: WAIT_MS });
    await sleep(STOPPED_MS);
  } finally {
    clearInterval(writing);
  }

  for (const [at, client] of CLIENTS.entries()) {
    await producers[at]!.finish();
    const read = async (): Promise<unknown[] | false> => {
      const stored = (await cluster.read(nameOf(client))).map(({ key }) => key);
      return stored.includes(keys.at(-1)) && stored;
    };
    // kafka-go does not wait for acknowledgments.
    const stored = await eventually(read, { what: `the last record of ${client}`, timeoutMs: WAIT_MS });
    expect.soft(stored, client).toEqual(keys);
  }
});
