/**
 * Kafka Streams restores a store up to the end of its changelog, and reads its positions afterward. If a successor got
 * its tasks while a commit had not reached the changelog, its counts would lack the inputs of that commit.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { HAS_CLIENTS } from '../clients/drivers.ts';
import { FILLABLE } from '../shared-port/support/scene.ts';
import { WAIT_MS } from '../support/program.ts';
import { tally } from './support/applications.ts';
import { expectNoMistakes } from './support/faults.ts';
import { Pipeline } from './support/pipeline.ts';
import { onLogdrive, PARTITIONS } from './support/sites.ts';

const CHANGELOG = 'tally-store-changelog';
/** A successor that got its tasks would restore its stores within this time. */
const RESTORE_MS = 15_000;

test.runIf(HAS_CLIENTS)('a successor that joins during a stalled commit counts exactly', async () => {
  const site = await onLogdrive({ env: FILLABLE });
  const { cluster } = site;
  const { admin } = cluster.client;
  const until = <T>(what: string, check: () => Promise<T | undefined | false>): Promise<T> =>
    eventually(check, { what, timeoutMs: WAIT_MS, pollMs: 500 });
  const recordsIn = async (topic: string): Promise<number> =>
    (await cluster.read(topic)).filter(({ partition }) => partition === 0).length;
  const members = async (): Promise<string[]> =>
    (await admin.describeGroup('tally')).consumers.map(({ consumer }) => consumer);

  // A partition whose only replica has a full disk takes no records, but can still be read.
  await admin.ensureTopic({ name: CHANGELOG, partitions: PARTITIONS, replicas: 1 });
  const pipeline = await Pipeline.start(site, 'tally', tally(), 1);
  await pipeline.progress();
  const before = await recordsIn(CHANGELOG);
  const { partitions } = await admin.describeTopic(CHANGELOG);
  const node = cluster.nodes.find(({ id }) => id === partitions[0]!.leader)!;
  node.signal('SIGUSR2');
  pipeline.feed();
  await until('the other parts of the commit', async () => (await recordsIn('tally-counts')) > before);

  const predecessors = await members();
  // A successor whose session ended would discard its stores, and with them the wrong counts.
  await pipeline.crash(tally({ 'session.timeout.ms': HANG_MS }));
  await until('the successor to be the only member', async () => {
    const present = await members();
    return present.length === 1 && !predecessors.includes(present[0]!);
  });
  await sleep(RESTORE_MS);
  expect(await recordsIn(CHANGELOG), 'the commit is still stalled').toBe(before);
  node.signal('SIGUSR2');
  await expectNoMistakes([pipeline]);
});
