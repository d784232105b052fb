/** A disk that hangs under load, when the queued flushes occupy every thread of the pool. */
import { execFileSync } from 'node:child_process';
import { open } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { expectKept, underLoad } from './support/cluster-under-load.ts';
import { TestCluster } from './support/test-cluster.ts';

const PRELOAD = fileURLToPath(new URL('./support/hang-thread-pool.mjs', import.meta.url));

test('a node without a free thread reports its disk, and continues afterward', async () => {
  const env = { NODE_OPTIONS: `--import=${PRELOAD}` };
  await using cluster = await TestCluster.create({ nodes: 1, env, flags: ['--no-wal-inline-flush'] });
  const load = await underLoad(cluster, 'orders');
  const node = cluster.node('n1');
  const fifo = `${node.dataDir}.fifo`;
  execFileSync('mkfifo', [fifo]);
  node.signal('SIGUSR2');
  const shows = (path: string, text: RegExp): Promise<unknown> =>
    eventually(async () => text.test(await (await fetch(`http://${node.address}${path}`)).text()), { what: `${text}` });
  await eventually(async () => node.log.includes('the thread pool hangs'), { what: 'the signal to arrive' });
  await shows('/readyz?verbose', /a flush has been running/);
  await shows('/metrics', /^logdrive_wal_flush_stalled\S* 1$/m);

  await using _writer = await open(fifo, 'w');
  await load.moreAcks(200);
  await load.stop();
  expect(load.errors).toEqual([]);
  await expectKept(cluster, load);
});
