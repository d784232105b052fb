/** The changes of the catalog that the workload makes, each with the requests that must obey it. */
import type { BrokerApi } from '../../../src/api/index.ts';
import { crc32cPortable, encodeRecordBatch, partitionOfKey } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import type { Anomalies } from '../workloads/anomalies.ts';
import type { WorkloadContext } from '../workloads/workload.ts';
import { EPOCH_MS } from '../world/process.ts';
import type { NodeCalls } from './node-calls.ts';

export interface Stage extends WorkloadContext {
  readonly anomalies: Anomalies;
  /** The lasting fault is the only one, so changes must also take effect in time. */
  readonly isCalm: boolean;
}

export interface ScenarioRun {
  run(it: SimClient, calls: NodeCalls): Promise<void>;
  check?(): void;
}

/** Creates what the scenario needs, before the faults begin. */
export type Scenario = (admin: SimClient['sdk']['admin'], stage: Stage) => Promise<ScenarioRun>;

const QUEUE = 'mails';

const recreateTopic: Scenario = async (admin, { random, anomalies, view, isCalm }) => {
  const topic = 'catalog-recreated';
  // A single replica acknowledges without any other node, but survives no fault of its disk.
  const spec = { name: topic, ...(isCalm && { partitions: 3, replicas: 1 }) };
  const { id, partitions } = await admin.ensureTopic(spec);
  await admin.ensureQueue({ topic, name: QUEUE, deadLetters: false });
  const remove = (api: BrokerApi): Promise<object> => api.run('deleteTopic', { topic });
  const create = (api: BrokerApi): Promise<object> => api.run('createTopic', spec);
  const pause = (api: BrokerApi): Promise<object> => api.run('setQueue', { topic, queue: QUEUE, paused: true });
  const isForOldTopic = async (api: BrokerApi): Promise<boolean> => {
    if (random.chance(0.3)) return (await api.findTopic(topic)).id === id;
    const request = appendTo(topic, random.below(partitions.length));
    return (await api.append(isDelayed ? { ...request, later: { delayMs: 10 } } : request)).topicId === id;
  };
  const isDelayed = random.chance(0.3);
  return {
    async run(it, calls) {
      const racing: Promise<unknown>[] = [];
      // The other two calls follow through the same node, while the deletion is in flight.
      const removeInRace = (api: BrokerApi): Promise<object> => {
        const calling = racing.length === 0 ? [create, pause] : [];
        racing.push(...calling.map((call, at) => it.sleep(0.1 * (at + 1)).then(() => calls.on(api.nodeId, call))));
        return remove(api);
      };
      const deleted = await calls.change('deleted the topic', removeInRace, 'TOPIC_NOT_FOUND');
      await Promise.all([
        calls.expectObeyed(deleted, 'deleted-topic', isForOldTopic),
        calls.change('created the topic', create, 'TOPIC_EXISTS'),
        ...racing,
      ]);
      it.count('topic recreated');
    },
    check() {
      if (view().catalog.topic(topic)?.queues !== undefined)
        anomalies.add('inherited-queue', `the new topic ${topic} has the queue of the deleted one`);
    },
  };
};

const revokeUsers: Scenario = async (admin, { random }) => {
  const topic = 'catalog-guarded';
  await admin.ensureTopic({ name: topic });
  await admin.run('setUser', { user: 'root', admin: true });
  const users = await Promise.all(
    ['ann', 'bob', 'eve'].map(async (user) => {
      await admin.run('setUser', { user, append: [topic], read: [topic] });
      return { user, token: (await admin.run('createToken', { user })).token };
    }),
  );
  const revoke = async (it: SimClient, calls: NodeCalls, user: string, token: string): Promise<void> => {
    await it.sleep(random.below(2_000));
    const change = random.chance(0.5)
      ? await calls.change(`deleted ${user}`, (api) => api.run('deleteUser', { user }), 'NOT_FOUND')
      : await calls.change(`restricted ${user}`, (api) => api.run('setUser', { user, read: ['other'] }));
    it.count('permission revoked');
    await calls.expectObeyed(change, 'revoked-permission', async (api) => {
      const caller = await api.login({ address: user, protocol: 'http', isForwarded: false, token });
      const request = appendTo(topic, 0);
      if (random.chance(0.5)) await caller.append(request);
      else await caller.read({ ...request, start: { kind: 'earliest' }, bytesMax: 1, waitMs: 0, level: 'any' });
      return true;
    });
  };
  return { run: async (it, calls) => void (await Promise.all(users.map((u) => revoke(it, calls, u.user, u.token)))) };
};

const addPartition: Scenario = async (admin, { random }) => {
  const topic = 'catalog-widened';
  await admin.ensureTopic({ name: topic });
  const unnamed = { isUnnamed: true, level: 'linearizable' } as const;
  const page = { topic: { name: topic }, partition: 0, start: { kind: 'earliest' }, bytesMax: 1, waitMs: 0 } as const;
  return {
    async run(it, calls) {
      const grown = await calls.change('added a partition', (api) =>
        api.run('setPartitions', { topic, partitions: 2 }),
      );
      // These requests come from a client that knows of only one partition, and has named none.
      await calls.expectObeyed(grown, 'unchosen-partition', async (api) => {
        await (random.chance(0.5) ? api.read({ ...page, ...unnamed }) : api.tail(page.topic, 0, unnamed));
        return true;
      });
      it.count('unnamed read checked after a growth');
    },
  };
};

const switchToStreams: Scenario = async (admin, { random, anomalies, view }) => {
  const topic = 'catalog-switched';
  await admin.ensureTopic({ name: topic, partitions: 2 });
  const misplaced: string[] = [];
  const appendAnywhere = async (api: BrokerApi): Promise<void> => {
    const [key, partition] = [`k${random.below(100)}`, random.below(2)];
    const { baseOffset } = await api.append(appendTo(topic, partition, key));
    if (partitionOfKey(Buffer.from(key), 3) !== partition) misplaced.push(`${key} at ${partition}@${baseOffset}`);
  };
  return {
    async run(it, calls) {
      await calls.change('added a partition', (api) =>
        api.run('setPartitions', { topic, partitions: 3, anyOrder: true }),
      );
      // A misplaced record that comes first makes the switch fail.
      const switching = calls.change('switched', (api) => api.run('enableStreams', { topic }), 'INVALID');
      await (random.chance(0.5) ? switching : it.sleep(random.below(100)));
      const pending: Promise<unknown>[] = [switching];
      for (let sent = 0; sent < 40; sent += 1) {
        pending.push(calls.onAny(appendAnywhere));
        await it.sleep(random.below(8 * sent + 1));
      }
      await Promise.all(pending);
      if (misplaced.length === 0) it.count('switch raced by appends');
    },
    check() {
      if (view().catalog.topic(topic)?.wasSwitched !== true) return;
      for (const record of misplaced) anomalies.add('misplaced-record', `${topic} has streams, and ${record}`);
    },
  };
};

const changeQueues: Scenario = async (admin, { isCalm }) => {
  const topic = 'catalog-jobs';
  const fields = { topic, queue: QUEUE, deadLetters: false } as const;
  // Every node of three leads a partition.
  await admin.ensureTopic({ name: topic, partitions: 3 });
  return {
    async run(it, calls) {
      const everyPartition = (kind: string, holds: (api: BrokerApi, at: number) => Promise<boolean>) =>
        Promise.all(
          (isCalm ? [0, 1, 2] : []).map((at) =>
            calls.expectSoon(kind, `${topic}/${at} waits`, () => calls.onAny((api) => holds(api, at))),
          ),
        );
      const setRetention = async (): Promise<void> => {
        await calls.change('set the retention', (api) => api.run('setRetention', { topic, maxBytes: 8_000 }));
        await everyPartition('stopped-retention', async (api, partition) => {
          // Only sealed segments are trimmed, and the largest holds 20 of these records.
          for (let left = 3; left > 0; left -= 1) await api.append(appendTo(topic, partition, 'k', 6_000));
          return (await api.tail({ name: topic }, partition)).earliest > 0;
        });
      };
      const delivers = async (api: BrokerApi, partition: number): Promise<boolean> => {
        await api.append(appendTo(topic, partition));
        const worker = `${it.random.below(2 ** 30)}`.padStart(32, '0');
        const wanted = { worker, held: [], settle: [], isLeaving: false, recordsMax: 1, bytesMax: 1_000, waitMs: 0 };
        return (await api.take({ topic: { name: topic }, partition, queue: QUEUE, ...wanted })).batches.length > 0;
      };
      const lacksQueue = async (api: BrokerApi): Promise<boolean> =>
        (await api.run('listQueues', { topic })).queues.length === 0;
      const createQueue = async (): Promise<void> => {
        const created = await calls.change('created the queue', (api) => api.run('createQueue', fields));
        await Promise.all([
          calls.expectObeyed(created, 'old-queues', lacksQueue),
          everyPartition('stopped-queue', delivers),
        ]);
      };
      await Promise.all([setRetention(), createQueue()]);
    },
  };
};

/** A broken link keeps no node from the current catalog, or from its leader. */
const serveEverywhere: Scenario = async (_, { isCalm, kinds }) => ({
  async run(it, calls) {
    if (!isCalm || !kinds.includes('link-down')) return;
    await it.sleep(1_000);
    const list = async (api: BrokerApi): Promise<boolean> =>
      (await api.run('listTopics', { linearizable: true })).topics.length > 0;
    await Promise.all(
      calls.nodes.map((id) => calls.expectSoon('unavailable-node', `${id} lists no topics`, () => calls.on(id, list))),
    );
  },
});

export const SCENARIOS: readonly Scenario[] = [
  recreateTopic,
  revokeUsers,
  addPartition,
  switchToStreams,
  changeQueues,
  serveEverywhere,
];

export function appendTo(name: string, partition: number, key = 'k', bytes = 1): Parameters<BrokerApi['append']>[0] {
  const record = { key: Buffer.from(key), value: Buffer.alloc(bytes) };
  const batch = encodeRecordBatch([record], { nowMs: EPOCH_MS, crc32c: crc32cPortable });
  return { topic: { name }, partition, batch, producer: undefined, redirect: false };
}
