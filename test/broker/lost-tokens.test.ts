/** The log of a lock loses its end, and an administrator accepts the loss. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { crc32c } from '../../storage/index.ts';
import { started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { fileBytes, putFile, segmentsOf } from './support/files.ts';
import type { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

const LOCK = 'billing';
/** The coordinator is the first topic of these clusters, and has 16 partitions. */
const LOG = 1 + (crc32c(Buffer.from(LOCK)) % 16);

async function tokenOf(cluster: SimCluster, id: string, owner: string): Promise<number> {
  const api = cluster.broker(id);
  const { token } = await cluster.wait(api.run('acquireLock', { lock: LOCK, owner }));
  await cluster.wait(api.run('releaseLock', { lock: LOCK, owner }));
  return token!;
}

/** Stops a node, and zeroes the log of the lock from the entry of an owner on. */
async function damage(cluster: SimCluster, id: string, owner = 'lost'): Promise<void> {
  await cluster.stop(id);
  const path = (await segmentsOf(cluster, id, `/data/logs/${String(LOG).padStart(10, '0')}`)).at(-1)!;
  const bytes = await fileBytes(cluster, id, path);
  await putFile(cluster, id, path, bytes.fill(0, Buffer.from(bytes).indexOf(owner)));
}

async function recover(cluster: SimCluster, ids: readonly string[], damaged: readonly string[]): Promise<void> {
  for (const id of ids) await cluster.start(id);
  await cluster.time.advance(4_000);
  for (const id of damaged) {
    const { node, logs } = await cluster.wait(cluster.broker(id).run('listLogEnds', {}));
    for (const { log, lostEntries } of logs)
      await cluster.wait(cluster.broker(id).run('acceptLogEnd', { node, log, lostEntries }));
  }
  await cluster.time.advance(4_000);
}

async function loseGrants(cluster: SimCluster): Promise<number> {
  for (const owner of ['lost', 'second', 'third']) await tokenOf(cluster, 'n1', owner);
  const last = await tokenOf(cluster, 'n1', 'last');
  await cluster.time.advance(1_000);
  return last;
}

test.each([[['n1']], [THREE]])('a token rises after all of %j have lost the grants', async (ids) => {
  const cluster = await started(ids);
  await tokenOf(cluster, 'n1', 'kept');
  const last = await loseGrants(cluster);
  for (const id of ids) await damage(cluster, id);
  await recover(cluster, ids, ids);
  expect(await tokenOf(cluster, 'n1', 'next')).toBeGreaterThan(last);
});

test('a token rises if the next leader never had the lost grants', async () => {
  const cluster = await started(THREE);
  await tokenOf(cluster, 'n1', 'kept');
  await tokenOf(cluster, 'n1', 'kept-too');
  await cluster.time.advance(1_000);
  await cluster.stop('n3');
  await cluster.time.advance(4_000);
  const last = await loseGrants(cluster);
  await damage(cluster, 'n2', 'kept-too');
  await cluster.stop('n1');
  await recover(cluster, ['n2', 'n3'], ['n2']);
  expect(await tokenOf(cluster, 'n3', 'next')).toBeGreaterThan(last);
});
