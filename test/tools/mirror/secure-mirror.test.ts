/** A mirror between clusters with certificates and users of their own, with the rights that the manual names. */
// @module-tag slow
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Client, Rights } from '../../../src/client/index.ts';
import { utf8 } from '../../../src/client/index.ts';
import { LiveCluster } from '../../e2e/support/live-cluster.ts';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';
import { Command, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

const FROM: Rights = { read: ['orders*'], work: ['orders*'], monitor: true };
const OWN = ['orders*', 'logdrive-mirror'];
const TO: Rights = { append: OWN, read: OWN, work: ['orders*'], manage: OWN, names: ['*'] };

interface Side {
  readonly certificates: TestCertificates;
  readonly cluster: LiveCluster;
  /** In the process of a node, so it is an administrator. */
  readonly owner: Client;
  /** The flags of the command for it. */
  readonly flags: readonly string[];
}

let [from, to]: Side[] = [];

async function begin(side: string, rights: Rights): Promise<Side> {
  const certificates = await testCertificates({ n1: '127.0.0.1' });
  const config = { tls: { dir: certificates.dirOf('n1') } };
  const cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory', config });
  const owner = cluster.node('n1').client();
  await owner.admin.setUser({ name: 'mirror', ...rights });
  const file = join(certificates.dirOf('n1'), 'token');
  await writeFile(file, (await owner.admin.createToken('mirror')).token);
  const address = cluster.httpUrl('n1').replace('http:', 'https:');
  const flags = [`--${side}`, address, `--${side}-token-file`, file, `--${side}-ca`, certificates.caFile];
  return { certificates, cluster, owner, flags };
}

beforeAll(async () => {
  [from, to] = await Promise.all([begin('from', FROM), begin('to', TO)]);
});
afterAll(async () => {
  for (const { cluster, certificates } of [from!, to!]) {
    await cluster.stop();
    await certificates[Symbol.asyncDispose]();
  }
});

test('copies a topic with a queue, a group and a record for later, and promotes it', async () => {
  const { admin } = from!.owner;
  await admin.createTopic({ name: 'orders' });
  await admin.createTopic({ name: 'others' });
  await admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  const orders = from!.owner.topic('orders', utf8);
  await orders.append({ value: 'a' });
  await orders.appendLater({ value: 'b' }, { afterMs: 3_600_000 });
  await admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
  const mirror = new Command(['mirror', '-t', 'orders*', ...from!.flags, ...to!.flags]);
  const status = async (): Promise<{ readonly recoveryPointMs?: number }[]> =>
    JSON.parse((await logdriveOk(['mirror', 'status', ...to!.flags, '--output', 'json'])).stdout.toString());
  // A report alone may precede the copy of the queue, which waits for its dead-letter topic.
  await eventually(async () => (await status())[0]?.recoveryPointMs != null, { what: 'a recovery point' });
  mirror.process.kill('SIGTERM');
  expect((await mirror.finished()).code).toBe(0);
  expect(mirror.stderr).not.toMatch(/not copied|retrying|right/);
  const promoted = await logdriveOk(['mirror', 'promote', ...to!.flags, '--output', 'json']);
  expect(JSON.parse(promoted.stdout.toString())).toMatchObject([
    { topic: 'orders', queues: ['mails'], waiting: 1 },
    { topic: 'orders.dead', queues: [], waiting: 0 },
  ]);
  const { owner } = to!;
  expect((await owner.topic('orders', utf8).read()).records.map(({ value }) => value)).toEqual(['a']);
  expect((await owner.admin.describeGroup('billing')).partitions[0]).toMatchObject({ next: 1 });
});

test('switches without the permission to demote, and says so', async () => {
  await from!.owner.admin.createTopic({ name: 'orders-2' });
  const flags = ['-t', 'orders-2', ...from!.flags, ...to!.flags];
  const mirror = new Command(['mirror', ...flags]);
  const { stderr } = await logdriveOk(['mirror', 'switch', ...flags]).finally(() => mirror.process.kill('SIGTERM'));
  await mirror.finished();
  expect(stderr).toContain('orders-2 stays writable in the source');
  expect(stderr).toMatch(/orders-2: the source is not demoted.*New records reuse the offsets/);
  expect((await to!.owner.admin.describeTopic('orders-2')).mirror).toMatchObject({ isPromoted: true });
});
