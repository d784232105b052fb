/**
 * Looks for long ticks of the event loop: while a node computes, it answers nobody, and after some hundred milliseconds
 * the others elect new leaders. Real nodes get many records, keys, streams, jobs, groups and locks, and then do all
 * that nodes do.
 */
import { mkdir, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Client, connect, type Topic, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { TestCluster } from './test-cluster.ts';

const PROBE = fileURLToPath(new URL('./turn-probe.mjs', import.meta.url));
const [PARTITIONS, WIDE, AT_ONCE] = [4, 100, 10_000];
const QUEUES = [
  { name: 'plain' },
  { name: 'shared', share: 'key' },
  { name: 'ordered', order: 'key' },
  { name: 'limited', perKey: 1 },
] as const;

/** As support/turn-probe.mjs writes it. */
interface Turn {
  readonly atMs: number;
  readonly usedMs: number;
  readonly stacks?: readonly string[];
}

interface Phase {
  readonly name: string;
  readonly fromMs: number;
  readonly toMs: number;
}

export interface Amounts {
  readonly nodes: number;
  /** Half of them are jobs, the others belong to streams. A key has two records. */
  readonly records: number;
  /** Each has read WIDE partitions. */
  readonly groups: number;
  readonly topics: number;
  readonly locks: number;
  /** Records for later, half of them due at once. A quarter as many transactions wait for a verdict. */
  readonly later: number;
  /** How long each kind of load lasts. */
  readonly loadMs: number;
}

/** @returns a line for each long tick, with what the nodes did at that time. */
export async function longTurns(amounts: Amounts): Promise<readonly string[]> {
  // On a busy machine, too, no node is taken for dead.
  const flags = ['--raft-election-ms-min', '4000', '--raft-election-ms-max', '8000'];
  await using cluster = await TestCluster.create({ nodes: amounts.nodes, flags, start: false });
  const turnsDir = join(cluster.dir, 'turns');
  await mkdir(turnsDir);
  /** When each process was ready: what it did before does not count. */
  const readyMs = new Map<string, number>();
  const start = async (): Promise<void> => {
    const env = { NODE_OPTIONS: `--import=${PROBE}`, TURNS_DIR: turnsDir };
    const begun = cluster.nodes.filter(({ isRunning }) => !isRunning);
    for (const node of begun) node.start({ env });
    await cluster.start();
    for (const { pid } of begun) readyMs.set(`${pid}`, Date.now());
  };
  await start();
  const client = await connect(cluster.servers);
  const phases: Phase[] = [];
  const found: string[] = [];
  try {
    for (const [name, work] of Object.entries(WORK)) {
      // Then no tick belongs to two kinds of work.
      await pause(50);
      const fromMs = Date.now();
      // A node that computes for seconds is given up by its clients.
      await work({ client, cluster, amounts, start }).catch((error) => found.push(`${name}: ${error}`));
      phases.push({ name, fromMs, toMs: Date.now() });
    }
  } finally {
    await client.close();
  }
  for (const pid of await readdir(turnsDir)) {
    // The nodes still run, so a file may be empty or end within a line.
    const lines = (await readFile(join(turnsDir, pid), 'utf8')).split('\n').slice(0, -1);
    for (const { atMs, usedMs, stacks = [] } of lines.map((line) => JSON.parse(line) as Turn)) {
      if (atMs < (readyMs.get(pid) ?? Number.POSITIVE_INFINITY)) continue;
      const phase = phases.find(({ fromMs, toMs }) => fromMs <= atMs && atMs <= toMs);
      if (phase !== undefined) found.push([`${phase.name}: ${usedMs} ms`, ...stacks].join('\n    '));
    }
  }
  return found.sort();
}

interface Scene {
  readonly client: Client;
  readonly cluster: TestCluster;
  readonly amounts: Amounts;
  /** Starts nodes that do not run. */
  start(): Promise<void>;
}

/** In this order. */
const WORK: Readonly<Record<string, (scene: Scene) => Promise<unknown>>> = {
  async 'first appends'({ client, amounts: { records, topics } }) {
    const { admin } = client;
    await admin.createTopic({ name: 'jobs', partitions: PARTITIONS });
    await admin.createTopic({ name: 'talks', partitions: PARTITIONS, streams: true });
    await admin.createTopic({ name: 'wide', partitions: WIDE });
    for (let topic = 0; topic < topics; topic += 1) await admin.createTopic({ name: `topic-${topic}` });
    for (const queue of QUEUES) await admin.ensureQueue({ topic: 'jobs', backoffMs: [3_600_000], ...queue });
    for (const name of ['jobs', 'talks']) await appendTo(client.topic(name, utf8), records / 2);
  },
  async groups({ client, amounts: { groups } }) {
    const positions = Array.from({ length: WIDE }, (_, partition) => ({ topic: 'wide', partition, next: 0 }));
    for (let group = 0; group < groups; group += 1) await client.admin.savePositions(`group-${group}`, positions);
  },
  async locks({ client, amounts: { locks } }) {
    const held = await Promise.all(Array.from({ length: locks }, (_, lock) => client.lock(`lock-${lock}`)));
    await Promise.all(held.slice(locks / 2).map((lock) => lock.release()));
  },
  async jobs(scene) {
    await work(scene);
  },
  async 'people who look at jobs'({ client: { admin } }) {
    await countOf(admin.listJobs('jobs', 'plain'), 5_000);
    await admin.dropJobs('jobs', 'plain', { state: 'postponed', error: 'of no job' });
  },
  async 'records for later'({ client, amounts: { later } }) {
    await client.admin.createTopic({ name: 'calls' });
    const calls = client.topic('calls', utf8);
    const beganMs = Date.now();
    for (const at of [beganMs + 3_600_000, beganMs + 5_000 + later / 2]) {
      await manyTimes(later / 2, () => calls.appendLater({ value: 'x' }, { at: new Date(at) }));
    }
    await countOf(client.admin.listLater('calls'), 2_000);
    const tail = async (): Promise<number> => (await client.admin.describeTopic('calls')).partitions[0]!.tail;
    await eventually(async () => (await tail()) === later / 2, { what: 'all that is due', timeoutMs: 300_000 });
  },
  async 'prepared transactions'({ client, amounts: { later } }) {
    await using outbox = client.outbox('orders', { check: () => 'commit', checkAfterMs: 3_600_000 });
    await manyTimes(later / 4, () => outbox.prepare({ topic: 'calls', value: 'x' }));
    await client.admin.listPrepared();
  },
  async idle({ amounts: { loadMs } }) {
    await pause(loadMs);
  },
  async appends({ client, amounts: { records, loadMs } }) {
    const jobs = client.topic('jobs', utf8);
    await appendTo(jobs, records / 100);
    for (const endMs = Date.now() + loadMs; Date.now() < endMs;) {
      await Promise.all(Array.from({ length: 50 }, (_, at) => jobs.append({ key: `key ${at}`, value: 'one' })));
    }
  },
  async 'describing and listing'({ client: { admin } }) {
    await Promise.all([admin.cluster(), countOf(admin.listTopics()), countOf(admin.listGroups())]);
    for (const name of ['jobs', 'talks', 'wide']) await admin.describeTopic(name);
    for (const { name } of QUEUES) await admin.describeQueue('jobs', name);
    await admin.describeGroup('group-0');
  },
  async 'listing streams'({ client: { admin } }) {
    await countOf(admin.listStreams('talks'), 5_000);
  },
  async streams({ client }) {
    const talks = client.topic('talks', utf8);
    for (let stream = 0; stream < 50; stream += 1) {
      const talk = talks.stream(`key ${stream}`);
      await talk.append('more');
      await countOf(talk.read({ follow: false }));
      await talk.info();
      if (stream % 2 === 0) await talk.delete();
      else await talk.trim(1);
    }
  },
  async metrics({ cluster }) {
    for (let round = 0; round < 3; round += 1) {
      for (const node of cluster.nodes) await (await fetch(`http://${node.address}/metrics`)).text();
    }
  },
  async trims({ client, amounts: { records } }) {
    const before = Math.floor(records / 2 / PARTITIONS / 2);
    for (const topic of ['jobs', 'talks']) {
      for (let partition = 0; partition < PARTITIONS; partition += 1) await client.admin.trim(topic, before, partition);
    }
    await pause(1_000);
  },
  async snapshots({ client: { admin } }) {
    for (const topic of ['jobs', 'talks', 'wide']) {
      for (let partition = 0; partition < PARTITIONS; partition += 1) await admin.snapshot(topic, partition);
    }
  },
  async 'transferred leaderships'(scene) {
    const { client, cluster } = scene;
    if (cluster.nodes.length === 1) return;
    for (const topic of ['jobs', 'talks']) {
      const { partitions } = await client.admin.describeTopic(topic);
      for (const { partition, leader } of partitions) {
        const to = cluster.nodes.find(({ id }) => id !== leader)!.id;
        await client.admin.transferLeader(topic, partition, to);
      }
    }
    await work(scene);
  },
  async 'the leader after a killed one'(scene) {
    await (await scene.cluster.leaderOf('jobs')).kill();
    if (scene.cluster.nodes.length === 1) await scene.start();
    await work(scene);
  },
};

async function appendTo(topic: Topic<string, string>, records: number): Promise<void> {
  const producer = topic.producer();
  for (let from = 0; from < records; from += AT_ONCE) {
    const count = Math.min(AT_ONCE, records - from);
    await Promise.all(
      Array.from({ length: count }, (_, at) =>
        producer.send({ key: `key ${(from + at) % (records / 2)}`, value: 'x' }),
      ),
    );
  }
}

async function manyTimes(count: number, call: () => Promise<unknown>): Promise<void> {
  for (let left = count; left > 0; left -= 100) await Promise.all(Array.from({ length: Math.min(left, 100) }, call));
}

/** Workers of each queue: of three jobs one is done, one is postponed, and one takes long. */
async function work({ cluster, amounts: { loadMs } }: Scene): Promise<void> {
  const client = await connect(cluster.servers);
  const ended = new AbortController();
  for (const { name } of QUEUES) {
    client
      .topic('jobs', utf8)
      .queue(name)
      .work(
        async (job) => {
          if (job.offset % 3 === 0) await job.retry({ afterMs: 3_600_000 });
          if (job.offset % 300 === 1) await pause(loadMs);
        },
        { concurrency: 100, signal: ended.signal },
      );
  }
  await pause(loadMs);
  ended.abort();
  await client.close();
}

async function countOf(items: AsyncIterable<unknown>, max = Number.POSITIVE_INFINITY): Promise<number> {
  let count = 0;
  for await (const _ of items) {
    count += 1;
    if (count >= max) break;
  }
  return count;
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
