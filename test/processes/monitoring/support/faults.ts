/**
 * Faults of real nodes, and the alerts that each must raise. A new alert needs an entry here, and a case in
 * test/deploy/alerts.cases.yaml for its real durations. If its expression has a limit in seconds, add that to LIMITS.
 */
import { statfsSync } from 'node:fs';
import { cp, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, utf8 } from '../../../../src/client/index.ts';
import { testCertificates } from '../../../support/certificates.ts';
import { eventually } from '../../../support/eventually.ts';
import type { SlowLinks } from '../../support/slow-links.ts';
import type { TestCluster } from '../../support/test-cluster.ts';

/** Limits in the expressions of alerts, and what replaces them in the test. */
export const LIMITS: Readonly<Record<string, readonly [string, string]>> = {
  LogdriveScrubLate: ['> 14 * 86400', '> 5'],
  LogdriveFollowerLags: ['> 30', '> 5'],
  LogdriveMirrorBehind: ['<= 60', '<= 3'],
  LogdriveBackupStale: ['<= 900', '<= 3'],
  LogdriveQueueStalled: ['600 and 600', '10 and 10'],
  LogdriveJobsWait: ['> 3600', '> 3'],
  LogdriveSchedulesLate: ['> 60', '> 2'],
  LogdriveTransactionLogFills: ['>= 0.5', '> 0'],
  LogdriveArchiveBehind: ['> 900', '> 5'],
};

/** Alerts without a fault here, which only test/deploy/alerts.cases.yaml shows. */
export const WITHOUT_FAULT: readonly string[] = [
  'LogdriveMovesStalled',
  'LogdriveFullBackupFails',
  'LogdriveJobNamesFill',
];

/** Flags of all nodes: frequent scrubs of small segments, and no warning about the disk of this machine. */
export const FLAGS: readonly string[] = [
  ...['--scrub-period-ms', '1s', '--wal-segment-bytes', '128KiB'],
  ...['--limits-batch-bytes-max', '64KiB', '--limits-record-bytes-max', '32KiB'],
  ...['--disk-warn-below-bytes', '0', '--disk-reject-below-bytes', '0'],
];

export interface Scene {
  /** Healthy, and without an alert. It has the topic `orders` with one record. */
  readonly cluster: TestCluster;
  readonly client: Client;
  /** The links of n3. */
  readonly links: SlowLinks;
}

export interface Fault {
  readonly name: string;
  readonly nodes: number;
  readonly raises: readonly string[];
  /** Alerts that are true consequences of the fault. Any other alert fails the test. */
  readonly mayRaise?: readonly string[];
  /** This machine cannot cause it. */
  readonly isSkipped?: boolean;
  cause?(scene: Scene): Promise<unknown>;
  /** Called until the alerts fire. */
  repeat?(scene: Scene): Promise<unknown>;
}

const NODE_LOSS = ['LogdriveScrapeFails', 'LogdriveNodeUnreachable', 'LogdriveCheckFails'];

/** The limits for free space are at most 80 % of the disk. */
const { bavail, blocks } = statfsSync(tmpdir());
const IS_DISK_EMPTY = bavail / blocks > 0.75;
const diskLimit = (name: string): string[] => [
  `--disk-${name}-below-bytes`,
  '65536GiB',
  `--disk-${name}-below-percent`,
  '80',
];

async function restartWith({ nodes: [node] }: TestCluster, ...flags: string[]): Promise<void> {
  await node!.drain();
  node!.start({ flags });
  await node!.reportsReady(45_000);
}

const storeOf = ({ dir }: TestCluster): string => join(dir, 'archive');

/** Restarts the only node with a store, which it sweeps several times a second. */
async function restartWithStore(cluster: TestCluster, whileStopped?: () => Promise<void>): Promise<void> {
  const node = cluster.node('n1');
  await node.drain();
  await whileStopped?.();
  node.start({ flags: ['--archive-url', storeOf(cluster), '--archive-delete-after-ms', '2s'] });
  await node.reportsReady(45_000);
}

async function appendSegments({ client }: Pick<Scene, 'client'>): Promise<void> {
  for (let left = 12; left > 0; left--) await client.topic('orders').append({ value: Buffer.alloc(30_000) });
}

/** @returns the files of the store, once records of `orders` have left the disk. */
async function archiveOrders({ cluster, client }: Scene): Promise<readonly string[]> {
  await mkdir(storeOf(cluster));
  await restartWithStore(cluster);
  await client.admin.setArchive('orders', { localMs: 1 });
  const hasEvicted = async (): Promise<boolean> => {
    await appendSegments({ client });
    return (await client.admin.describeTopic('orders')).partitions[0]!.archived!.firstLocalOffset > 0;
  };
  await eventually(hasEvicted, { what: 'an eviction', pollMs: 1_000 });
  return await readdir(storeOf(cluster), { recursive: true });
}

export const FAULTS: readonly Fault[] = [
  {
    name: 'all nodes are killed',
    nodes: 1,
    raises: ['LogdriveClusterDown'],
    cause: ({ cluster }) => cluster.node('n1').kill(),
  },
  {
    name: 'Prometheus has no valid token',
    nodes: 1,
    raises: ['LogdriveClusterDown'],
    cause: ({ cluster }) => restartWith(cluster, '--auth-anonymous', 'no'),
  },
  {
    name: 'two nodes of three are killed',
    nodes: 3,
    raises: ['LogdriveNotReady', 'LogdriveScrapeFails', 'LogdriveNodeUnreachable'],
    cause: ({ cluster }) => Promise.all(['n2', 'n3'].map((id) => cluster.node(id).kill())),
  },
  {
    name: 'the only replica of a topic is killed, while delayed records and dead letters are on their way to it',
    nodes: 3,
    raises: ['LogdriveSchedulesLate', 'LogdriveRelayStopped', 'LogdriveNodeUnreachable'],
    mayRaise: [...NODE_LOSS, 'LogdriveJobsWait', 'LogdriveDeadLetters', 'LogdriveQueueStalled'],
    async cause({ cluster, client }) {
      await client.admin.ensureTopic({ name: 'fragile', replicas: 1 });
      await client.admin.ensureQueue({ topic: 'orders', name: 'mails', maxDeliveries: 1, deadLetters: 'fragile' });
      const replica = await cluster.leaderOf('fragile');
      // On a slow machine the first ones are due before the kill.
      for (const afterMs of [30_000, 10_000, 2_000])
        await client.topic('fragile', utf8).appendLater({ value: 'a' }, { afterMs });
      await replica.kill();
      client
        .topic('orders')
        .queue('mails')
        .work(() => Promise.reject(new Error('no mail server')));
    },
  },
  {
    name: 'the only replica of a topic is killed, and a transaction appends to it',
    nodes: 3,
    raises: ['LogdriveCommitStalled', 'LogdriveTransactionLogFills'],
    mayRaise: [...NODE_LOSS, 'LogdriveElections'],
    async cause({ cluster, client: { admin } }) {
      await admin.ensureTopic({ name: 'fragile', replicas: 1 });
      const member = { group: 'billing', consumer: 'c1' };
      const sync = { ...member, topics: ['orders'], waitMs: 1_000, sessionMs: 300_000 };
      const { grant } = await eventually(async () => (await admin.run('syncConsumer', sync)).partitions[0], {
        what: 'the grant',
      });
      const batch = { ...member, topic: 'orders', partition: 0, grant, records: [{ topic: 'fragile', value: 'a' }] };
      await (await cluster.leaderOf('fragile')).kill();
      // The call gets no result before the test ends.
      void Promise.allSettled([admin.run('commitBatch', { ...batch, from: 0, next: 1 })]);
    },
  },
  {
    name: 'the links of a follower are slow',
    nodes: 3,
    raises: ['LogdriveFollowerLags'],
    mayRaise: ['LogdriveElections'],
    async cause({ client, links }) {
      await client.admin.drainNode('n3');
      links.bytesPerSecond = 20_000;
    },
    repeat: ({ client }) => client.topic('orders').append({ value: Buffer.alloc(30_000) }),
  },
  {
    name: 'leaders pause again and again',
    nodes: 3,
    raises: ['LogdriveElections'],
    mayRaise: [...NODE_LOSS, 'LogdriveNotReady'],
    cause: ({ client }) => client.admin.ensureTopic({ name: 'busy', partitions: 12 }),
    async repeat({ cluster }) {
      const leader = await cluster.leaderOf('busy');
      leader.pause();
      try {
        const [other] = cluster.others(leader);
        const isReplaced = async (): Promise<boolean> => {
          const { partitions } = (await other!.get('/v1/topics/busy')) as { partitions: { leader: string | null }[] };
          return partitions.every((partition) => ![null, leader.id].includes(partition.leader));
        };
        await eventually(isReplaced, { what: 'other leaders', pollMs: 100 });
      } finally {
        leader.resume();
      }
    },
  },
  {
    name: 'free space is below the warning limit',
    nodes: 1,
    raises: ['LogdriveDiskAlmostFull'],
    isSkipped: IS_DISK_EMPTY,
    cause: ({ cluster }) => restartWith(cluster, ...diskLimit('warn')),
  },
  {
    name: 'free space is below the limit for appends',
    nodes: 1,
    raises: ['LogdriveDiskFull', 'LogdriveCheckFails'],
    isSkipped: IS_DISK_EMPTY,
    cause: ({ cluster }) => restartWith(cluster, ...diskLimit('warn'), ...diskLimit('reject')),
  },
  {
    name: 'a bit flips in the only copy of a record',
    nodes: 1,
    raises: ['LogdriveDiskFails', 'LogdriveDamageRemains', 'LogdrivePartitionStopped'],
    mayRaise: ['LogdriveCheckFails'],
    async cause({ cluster, client }) {
      for (const text of ['victim', ...'abcdefghijkl'])
        await client.topic('orders', utf8).append({ value: text.padEnd(30_000) });
      const node = cluster.node('n1');
      for (const name of await readdir(node.dataDir, { recursive: true })) {
        if (!name.endsWith('.segment')) continue;
        const bytes = await readFile(node.path(name));
        const at = bytes.indexOf('victim');
        if (at === -1) continue;
        bytes[at]! ^= 1;
        await writeFile(node.path(name), bytes, { flag: 'r+' });
      }
    },
  },
  {
    name: 'the streams of a topic fill their memory',
    nodes: 1,
    raises: ['LogdriveLimitNear'],
    async cause({ cluster, client }) {
      await client.admin.ensureTopic({ name: 'chats', streams: true });
      const chats = client.topic('chats', utf8);
      for (let from = 0; from < 40_000; from += 1_000)
        await chats.appendBatch(Array.from({ length: 1_000 }, (_, at) => ({ key: `${from + at}`, value: '' })));
      await restartWith(cluster, '--streams-memory-bytes', '1MiB');
    },
  },
  {
    name: 'the scrub does not run',
    nodes: 1,
    raises: ['LogdriveScrubLate'],
    cause: ({ cluster }) => restartWith(cluster, '--scrub-period-ms', '0'),
  },
  {
    name: 'a certificate has less than 30 days left',
    nodes: 1,
    raises: ['LogdriveCertificateExpires'],
    async cause({ cluster }) {
      await using certificates = await testCertificates({ n1: '127.0.0.1' });
      await restartWith(cluster, '--insecure', '--tls-dir', certificates.dirOf('n1'));
    },
  },
  {
    name: 'a group has no consumers',
    nodes: 1,
    raises: ['LogdriveGroupBehind'],
    cause: ({ client }) => client.admin.savePositions('reports', [{ topic: 'orders', partition: 0, next: 0 }]),
  },
  {
    name: 'a queue has no workers',
    nodes: 1,
    raises: ['LogdriveJobsWait', 'LogdriveQueueStalled'],
    cause: ({ client }) => client.admin.ensureQueue({ topic: 'orders', name: 'mails' }),
  },
  {
    name: 'a job fails for the last time',
    nodes: 1,
    raises: ['LogdriveDeadLetters'],
    async cause({ client }) {
      await client.admin.ensureQueue({ topic: 'orders', name: 'mails', maxDeliveries: 1 });
      client
        .topic('orders')
        .queue('mails')
        .work(() => Promise.reject(new Error('no mail server')));
    },
  },
  {
    name: 'a topic becomes a mirror while delayed records wait for it',
    nodes: 1,
    raises: ['LogdriveLaterUndecided'],
    mayRaise: ['LogdriveSchedulesLate'],
    async cause({ client }) {
      for (const afterMs of [30_000, 10_000, 2_000])
        await client.topic('orders', utf8).appendLater({ value: 'a' }, { afterMs });
      await client.admin.setMirror('orders', { clusterId: 'a'.repeat(32), source: 'other', topicId: 1, epoch: 1 });
    },
  },
  {
    name: 'one schedule throws, and another has had no process for a day',
    nodes: 1,
    raises: ['LogdriveScheduleFailing', 'LogdriveScheduleOverdue'],
    async cause({ client }) {
      await client.schedule('payouts', { everyMs: 1_000 }, () => Promise.reject(new Error('the bank is closed')));
      const state = {
        cron: '@hourly',
        timeZone: 'UTC',
        missed: 'one',
        id: 'a',
        runs: 0,
        afterMs: Date.now() - 86_400_000,
      };
      await client.topic('.schedules', utf8).stream('report').append(JSON.stringify(state));
    },
  },
  {
    name: 'the process of an outbox ends before its verdict',
    nodes: 1,
    raises: ['LogdriveOutboxUnanswered'],
    async cause({ client }) {
      const outbox = client.outbox('checkout', { check: () => new Promise(() => undefined), checkAfterMs: 1_000 });
      await outbox.prepare([{ topic: 'orders', value: 'a' }], { ref: 'order-1' });
      await client.close();
    },
  },
  {
    name: 'an object of the archive is deleted',
    nodes: 1,
    raises: ['LogdriveArchiveObjectsMissing'],
    async cause(scene) {
      const [oldest] = (await archiveOrders(scene)).filter((name) => name.endsWith('.records')).sort();
      await rm(join(storeOf(scene.cluster), oldest!));
    },
  },
  {
    name: 'the folder of the archive is gone',
    nodes: 1,
    raises: ['LogdriveArchiveStalled', 'LogdriveArchiveFails', 'LogdriveArchiveBehind'],
    mayRaise: ['LogdriveArchiveObjectsMissing'],
    async cause(scene) {
      await archiveOrders(scene);
      await rename(storeOf(scene.cluster), join(scene.cluster.dir, 'unmounted'));
      await appendSegments(scene);
    },
  },
  {
    name: 'the volume of a node with an archive is set back',
    nodes: 1,
    raises: ['LogdriveArchiveContested'],
    async cause(scene) {
      const { cluster } = scene;
      const [node, copy] = [cluster.node('n1'), join(cluster.dir, 'copy')];
      const claims = async (): Promise<string> =>
        (await readdir(storeOf(cluster), { recursive: true })).filter((name) => name.includes('claim')).join();
      await archiveOrders(scene);
      await restartWithStore(cluster, () => cp(node.dataDir, copy, { recursive: true }));
      const seen = new Set<string>();
      await eventually(async () => seen.add(await claims()).size > 4, { what: 'renewed claims' });
      await restartWithStore(cluster, () =>
        rm(node.dataDir, { recursive: true }).then(() => rename(copy, node.dataDir)),
      );
    },
  },
  {
    name: 'a program has a wrong token',
    nodes: 1,
    raises: ['LogdriveLoginsFail'],
    async cause({ cluster, client }) {
      // A cluster without users ignores tokens, and Prometheus has none.
      await restartWith(cluster, '--auth-anonymous', 'yes');
      await client.admin.setUser({ name: 'shop', read: ['orders'] });
    },
    async repeat({ cluster }) {
      const headers = { authorization: `Bearer ld_${'0'.repeat(16)}_wrong` };
      const attempt = async () => (await fetch(`http://${cluster.node('n1').address}/v1/topics`, { headers })).text();
      await Promise.all(Array.from({ length: 5 }, attempt));
    },
  },
];
