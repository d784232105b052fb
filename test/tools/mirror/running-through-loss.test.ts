/** A mirror that runs while its source loses records never combines records and state from both sides of the fork. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { type Client, LogError, type TopicInfo, utf8 } from '../../../src/client/index.ts';
import { MIRROR_STATE_TOPIC } from '../../../src/protocol/index.ts';
import { MirrorState, stateRows } from '../../../src/tools/mirror/state.ts';
import { isParcel } from '../../../src/tools/state/index.ts';
import { ReplaceableNode } from '../../e2e/support/replaceable-node.ts';
import { block } from '../../support/virtual/block.ts';
import { copy, HOUR_MS, intercepted, listOf, Mirror, Region, until } from './support.ts';

/** Time for several polls and rounds. */
const ROUNDS_MS = 400;

/** Whether a timeline records an accepted loss. None does if a partition has several voters. */
type Loss = 'recorded' | 'unrecorded';

function recordNoLosses(): void {
  const { change } = Topics.prototype;
  const spy = vi.spyOn(Topics.prototype, 'change');
  spy.mockImplementation(function (this: Topics, command, ...rest) {
    return command.kind === 'fork-partition' ? Promise.resolve('done') : change.call(this, command, ...rest);
  });
  onTestFinished(() => spy.mockRestore());
}

/** A source with the queue `ship`, and a mirror whose polls reach a node that learns of no timeline. */
class Scene implements AsyncDisposable {
  readonly node: ReplaceableNode;
  readonly us: Region;
  /** Replaces requests by name. `records` are the reads that copy, and `catalog` is every linearizable lookup. */
  hooks: Record<string, (call: () => Promise<unknown>, fields: unknown) => Promise<unknown>> = {};
  mirror: Mirror;

  private constructor(node: ReplaceableNode, us: Region) {
    this.node = node;
    this.us = us;
    this.mirror = this.#startMirror();
  }

  static async start(loss: Loss, ...values: readonly string[]): Promise<Scene> {
    if (loss === 'unrecorded') recordNoLosses();
    const node = await ReplaceableNode.start();
    await node.client.admin.ensureQueue({ topic: 'orders', name: 'ship', deadLetters: false });
    await node.client.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 0 }]);
    await node.append(...values);
    const scene = new Scene(node, await Region.start());
    await until('the state', async () => (await scene.state()).reportOf('orders')?.stateAtMs !== undefined);
    return scene;
  }

  #startMirror(): Mirror {
    const source = intercepted(this.node.client, async (method, [first, fields], call) => {
      if (method === 'describeTopic') return { ...((await call()) as TopicInfo), timelines: undefined };
      const { maxBytes = 0, linearizable } = Object(fields) as { maxBytes?: number; linearizable?: true };
      const name = linearizable ? 'catalog' : maxBytes > 1 ? 'records' : method === 'run' ? String(first) : method;
      return await (this.hooks[name]?.(call, fields) ?? call());
    });
    return new Mirror(this.us, this.us, { source: () => source, topics: ['orders'], stateMs: 100 });
  }

  async restartMirror(meanwhile: () => Promise<void>): Promise<void> {
    await this.mirror[Symbol.asyncDispose]();
    await meanwhile();
    this.mirror = this.#startMirror();
  }

  /** Runs `work` before the next request of this name is sent, or before its response arrives. */
  during(name: string, when: 'request' | 'response', work: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      this.hooks[name] = async (call) => {
        delete this.hooks[name];
        const response = when === 'response' ? await call() : undefined;
        await work().then(resolve, reject);
        return response ?? (await call());
      };
    });
  }

  /** Completes the jobs below an offset, and moves the group there. */
  async consume(next: number): Promise<void> {
    const { client } = this.node;
    for await (const job of client.topic('orders').queue('ship').jobs()) {
      await job.ack();
      if (job.offset === next - 1) break;
    }
    await client.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next }]);
  }

  async state(): Promise<MirrorState> {
    const rows = stateRows(this.us.client);
    await rows.refresh();
    return new MirrorState(rows, this.node.client.cluster.id!);
  }

  /** Gives the mirror time for a mistake, and then promotes the copy. */
  async promoted(): Promise<object> {
    const { us } = this;
    await sleep(ROUNDS_MS);
    await us.promote();
    const { jobs } = await us.admin.run('listJobs', { topic: 'orders', queue: 'ship', state: 'waiting' });
    const { next } = (await us.admin.describeGroup('billing')).partitions[0]!;
    return { values: await us.values('orders'), waiting: jobs.map(({ offset }) => offset), next };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const part of [this.mirror, this.us, this.node]) await part[Symbol.asyncDispose]();
  }
}

function noLeader(): Promise<never> {
  return Promise.reject(new LogError('NO_LEADER'));
}

test.each(['unrecorded', 'recorded'] as const)(
  'state from after a loss (%s) settles no lost job in the copy',
  async (loss) => {
    await using scene = await Scene.start(loss, 'kept', 'doomed');
    await scene.during('cluster', 'request', async () => {
      await scene.node.loseFrom('doomed', 'new');
      await scene.consume(2);
    });
    expect(await scene.promoted()).toEqual({ values: ['kept', 'doomed'], waiting: [0, 1], next: 0 });
  },
);

test.each([
  ['running', 'recorded'],
  ['restarted', 'unrecorded'],
] as const)('a %s mirror copies no new jobs that the state of lost ones would settle (%s)', async (how, loss) => {
  await using scene = await Scene.start(loss, 'kept');
  scene.hooks = { records: noLeader };
  await scene.node.append('doomed');
  await scene.consume(2);
  await sleep(ROUNDS_MS);
  const lose = async (): Promise<void> => {
    scene.hooks.catalog = noLeader;
    await scene.node.loseFrom('doomed', 'new');
    delete scene.hooks.records;
  };
  await (how === 'running' ? lose() : scene.restartMirror(lose));
  expect(await scene.promoted()).toEqual({ values: ['kept'], waiting: [], next: 1 });
  expect(scene.mirror.log).toContain('has records that its source does not have');
});

test('an export that a loss has overtaken is not stored, although the cursor holds', async () => {
  await using scene = await Scene.start('unrecorded', 'kept');
  await scene.during('cluster', 'request', async () => {
    scene.hooks.records = noLeader;
    await scene.node.append('doomed');
    await scene.consume(2);
  });
  await scene.during('exportJobs', 'response', async () => {
    await scene.node.loseFrom('doomed', 'new');
    // No later round corrects this one.
    scene.hooks = { cluster: noLeader };
  });
  expect(await scene.promoted()).toEqual({ values: ['kept', 'new'], waiting: [0, 1], next: 0 });
});

test('lost records that arrive after a round has entered the new term are not copied', async () => {
  await using scene = await Scene.start('unrecorded', 'kept');
  scene.hooks.cluster = noLeader;
  await sleep(ROUNDS_MS);
  const lost = scene.during('records', 'response', async () => {
    await scene.node.loseFrom('doomed', 'new');
    scene.hooks = {};
    await sleep(ROUNDS_MS);
  });
  await Promise.all([scene.node.append('doomed'), lost]);
  expect(await scene.promoted()).toMatchObject({ values: ['kept', 'new'] });
});

test('without a leader of the catalog, a mirror continues after an election and stops at a timeline', async () => {
  await using scene = await Scene.start('recorded', 'kept');
  scene.hooks.catalog = noLeader;
  await scene.node.restart('kept', 'rescued');
  await until('the rescue', async () => (await scene.us.values('orders')).includes('rescued'));
  scene.hooks.records = noLeader;
  await scene.node.append('doomed');
  await scene.node.loseFrom('doomed', 'new');
  delete scene.hooks.records;
  expect(await scene.promoted()).toMatchObject({ values: ['kept', 'rescued'] });
  expect(scene.mirror.log).toContain('has accepted a loss');
});

test('a parcel from after a loss is not stored, and no delayed record is deleted', async () => {
  await using scene = await Scene.start('unrecorded', 'kept');
  const { client } = scene.node;
  const orders = client.topic('orders', utf8);
  await orders.enqueue({ key: 's', value: 'waits', afterMs: HOUR_MS });
  const { id } = await orders.appendLater({ key: 's', value: 'later' }, { afterMs: HOUR_MS });
  await scene.node.append('doomed');
  const parcels = [{ id: 1, batches: '' }];
  scene.hooks.exportParcels = async (_, fields) => ({
    parcels: parcels.filter((one) => one.id >= Object(fields).from),
  });
  await sleep(ROUNDS_MS);
  await scene.during('cluster', 'request', async () => {
    await scene.node.loseFrom('doomed', 'new');
    await client.admin.run('cancelLater', { topic: 'orders', id });
    parcels.push({ id: 2, batches: '' });
  });
  await sleep(ROUNDS_MS);
  expect((await scene.state()).itemsOf('orders').filter(isParcel)).toMatchObject([{ key: '0/1' }]);
  await scene.us.promote();
  expect(await listOf(scene.us.admin.listLater('orders'))).toMatchObject([{ id }]);
});

test('a trim and a tail that only a poll has seen are forgotten when the source loses them', async () => {
  await using scene = await Scene.start('unrecorded', 'kept');
  const { node } = scene;
  scene.hooks = { cluster: noLeader, records: noLeader };
  await sleep(ROUNDS_MS);
  node.saveImage();
  await node.append('doomed', 'doomed too');
  await node.client.admin.trim('orders', 3);
  await sleep(ROUNDS_MS);
  // A rollback repeats terms unless the clock has advanced.
  block(3_000);
  await node.restart('image', 'new');
  scene.hooks = {};
  await until('the tail', async () => (await scene.state()).reportOf('orders')?.progress[0]?.tail === 2);
  expect(await scene.promoted()).toMatchObject({ values: ['kept', 'new'] });
});

test('the next mirror knows of a fork whose evidence the source has trimmed', async () => {
  await using scene = await Scene.start('unrecorded', 'kept', 'doomed');
  await scene.node.loseFrom('doomed', 'x', 'y', 'z');
  await scene.mirror.logged('has records that its source does not have');
  // A node knows the terms of trimmed records until it has removed their segment.
  scene.hooks.readBatches = (call, fields) =>
    typeof Object(fields).from === 'string' ? Promise.reject(new LogError('TRIMMED')) : call();
  await scene.restartMirror(async () => void (await scene.node.client.admin.trim('orders', 3)));
  expect(await scene.promoted()).toMatchObject({ values: ['kept', 'doomed'] });
});

test('a partition that cannot be checked keeps its older position or its start, and holds back no other', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders', partitions: 2 });
  const save = (group: string, next: number): Promise<unknown> =>
    eu.admin.savePositions(
      group,
      [0, 1].map((partition) => ({ topic: 'orders', partition, next })),
    );
  for (const partition of [0, 0, 0, 1, 1, 1]) await eu.client.topic('orders', utf8).append({ value: 'a', partition });
  await eu.admin.trim('orders', 1, 1);
  await save('billing', 2);
  await copy(eu, us, ['orders']);
  for (const group of ['billing', 'new']) await save(group, 3);
  const source = (client: Client): Client =>
    intercepted(client, (method, [, partition], call) => (method === 'tail' && partition === 1 ? noLeader() : call()));
  await using _mirror = new Mirror(eu, us, { source, stateMs: 100 });
  await sleep(ROUNDS_MS);
  await us.promote();
  expect((await us.admin.describeGroup('billing')).partitions).toMatchObject([{ next: 3 }, { next: 2 }]);
  expect((await us.admin.describeGroup('new')).partitions).toMatchObject([{ next: 3 }, { next: 1 }]);
});

test.each(['tail', 'exportJobs'])('after a failback, a partition whose %s fails keeps its state', async (failing) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders', partitions: 2 });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'ship', deadLetters: false });
  for (const partition of [0, 1]) {
    await eu.client.topic('orders', utf8).append({ value: 'a', partition });
    await eu.admin.savePositions('billing', [{ topic: 'orders', partition, next: 1 }]);
  }
  await eu.work('orders', 'ship', 2);
  await copy(eu, us, ['orders']);
  await us.promote();
  // Like a source that was restored from a backup, this one has no receipts.
  await us.admin.deleteTopic(MIRROR_STATE_TOPIC);
  let hasExported = false;
  const source = (client: Client): Client =>
    intercepted(client, (method, [name, where], call) => {
      hasExported ||= name === 'exportJobs';
      const fails = [method, name].includes(failing) && (Object(where).partition ?? where) === 1;
      return hasExported && fails ? noLeader() : call();
    });
  await using _mirror = new Mirror(us, eu, { source, stateMs: 100 });
  await until('an export', () => hasExported);
  await sleep(ROUNDS_MS);
  await eu.promote();
  expect((await eu.admin.describeGroup('billing')).partitions).toMatchObject([{ next: 1 }, { next: 1 }]);
  expect((await eu.admin.describeQueue('orders', 'ship')).partitions).toMatchObject([
    { firstOpen: 1 },
    { firstOpen: 1 },
  ]);
});

test('an export without the groups does not end the wait after a failback', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders', partitions: 2 });
  for (const partition of [0, 1]) {
    await eu.client.topic('orders', utf8).append({ value: 'a', partition });
    await eu.admin.savePositions('billing', [{ topic: 'orders', partition, next: 1 }]);
  }
  await copy(eu, us, ['orders']);
  await us.promote();
  let exports = 0;
  const source = (client: Client): Client =>
    intercepted(client, (method, [name, partition], call) => {
      const fails = name === 'exportGroup' ? ++exports <= 3 : exports > 3 && method === 'tail' && partition === 1;
      return fails ? noLeader() : call();
    });
  await using _mirror = new Mirror(us, eu, { source, stateMs: 100 });
  await until('exports with the groups', () => exports > 6);
  await eu.promote();
  expect((await eu.admin.describeGroup('billing')).partitions).toMatchObject([{ next: 1 }, { next: 1 }]);
});

test.each(['listQueues', 'exportGroup'])('after a failback, no trim passes a group while %s fails', async (name) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  await eu.append('orders', 'a', 'b', 'c');
  await eu.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
  await copy(eu, us, ['orders']);
  await us.promote();
  await us.admin.deleteTopic(MIRROR_STATE_TOPIC);
  await us.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 2 }]);
  await us.admin.trim('orders', 2);
  let [failures, isFailing] = [0, true];
  const source = (client: Client): Client =>
    intercepted(client, (_, [operation], call) => {
      if (!isFailing || operation !== name) return call();
      failures += 1;
      return noLeader();
    });
  const inCopy = async (): Promise<unknown> => [
    await eu.values('orders'),
    (await eu.admin.describeGroup('billing')).partitions[0]!.next,
  ];
  await using mirror = new Mirror(us, eu, { source, stateMs: 100 });
  await until('several rounds', () => failures > 3);
  expect(await inCopy()).toEqual([['a', 'b', 'c'], 1]);
  isFailing = false;
  await mirror.round('orders');
  await sleep(ROUNDS_MS);
  expect(await inCopy()).toEqual([['c'], 2]);
});

test('the first whole export ends the wait after a failback', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  await copy(eu, us, ['orders']);
  await us.promote();
  await copy(us, eu, ['orders']);
  const state = new MirrorState(stateRows(eu.client), us.client.cluster.id!);
  await state.rows.refresh();
  expect([state.reportOf('orders')?.stateAtMs, state.hasOwnState('orders')]).toEqual([expect.any(Number), false]);
});
