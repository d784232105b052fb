/** The rows under "Inside a job". */
import { json } from '../../../../src/client/index.ts';
import type { Job } from '../support/bullmq-types.ts';
import { collect, HOUR_MS, outcomeOf, QUIET, type Scenarios } from '../support/scenario.ts';

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);

export const RUNNING: Scenarios = {
  Progress: {
    async bullmq(side, app) {
      const queue = side.queue();
      (await side.events(queue)).on('progress', ({ data }: { data: unknown }) => app.run(data));
      const added = await queue.add('export', 0);
      side.work(queue, async (job) => {
        for (const done of [1, 2, 3]) await job.updateProgress(done);
        await app.starts(3);
        return await outcomeOf(job.updateProgress('x'.repeat(2_000)));
      });
      const large = await added.waitUntilFinished(await side.events(queue));
      const seen = app.started.filter((value) => typeof value === 'number');
      return { last: seen.at(-1), seen, large };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      const { id } = await queue.enqueue({ value: 0 });
      queue.work(async (job) => {
        for (const done of [1, 2, 3]) job.progress(done);
        await app.starts(1);
        return await outcomeOf((async () => job.progress('x'.repeat(2_000)))());
      });
      const large = await queue.result(id, { onProgress: (value) => app.run(value) });
      return { last: app.started.at(-1), seen: app.started, large };
    },
    same: { last: 3 },
    differs: { seen: { bullmq: [1, 2, 3], logdrive: [3] }, large: { bullmq: 'accepted', logdrive: 'refused' } },
  },

  Results: {
    async bullmq(side, app) {
      const queue = side.queue();
      const events = await side.events(queue);
      side.work(queue, ({ data }) => (data === 0 ? app.fail(data) : 'x'.repeat(data as number)));
      const resultOf = async (size: number) => (await queue.add('export', size)).waitUntilFinished(events);
      const failure = await resultOf(0).catch((error: Error) => error.message.includes('no stamps'));
      return { result: await resultOf(3), failure, large: await outcomeOf(resultOf(20_000)) };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ maxDeliveries: 1 });
      queue.work(({ value }) => (value === 0 ? app.fail(value) : 'x'.repeat(value as number)), QUIET);
      const resultOf = async (value: number) => queue.result((await queue.enqueue({ value })).id);
      const failure = await resultOf(0).catch((error: Error) => error.message.includes('no stamps'));
      return { result: await resultOf(3), failure, large: await outcomeOf(resultOf(20_000)) };
    },
    same: { result: 'xxx', failure: true },
    differs: { large: { bullmq: 'accepted', logdrive: 'refused' } },
  },

  "Changing a job's data": {
    async bullmq(side, app) {
      const queue = side.queue();
      const { id } = await queue.add('order', { order: 7 }, { attempts: 2 });
      side.work(queue, async (job) => {
        if (!('payment' in (job.data as object))) {
          app.run('charge');
          await job.updateData({ order: 7, payment: 'p1' });
        }
        app[job.attemptsMade === 0 ? 'fail' : 'run'](`mail ${(job.data as { payment: string }).payment}`);
      });
      await side.reach(queue, 'completed', 1);
      return { started: app.started, value: (await queue.getJob(id))!.data };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ backoffMs: [1] });
      const { id } = await queue.enqueue({ value: { order: 7 } });
      queue.work(async (job) => {
        const payment = await job.step('charge', () => {
          app.run('charge');
          return 'p1';
        });
        app[job.deliveries === 1 ? 'fail' : 'run'](`mail ${payment}`);
      }, QUIET);
      await side.reach(queue, 'completed', 1);
      return { started: app.started, value: (await queue.getJob(id)).value };
    },
    same: { started: ['charge', 'mail p1', 'mail p1'] },
    differs: { value: { bullmq: { order: 7, payment: 'p1' }, logdrive: { order: 7 } } },
  },

  Logs: {
    async bullmq(side) {
      const queue = side.queue();
      const { id } = await queue.add('import', 0);
      side.work(queue, async (job) => {
        for (const line of ['reading', 'writing']) await job.log(line);
      });
      await side.reach(queue, 'completed', 1);
      const { logs } = await queue.getJobLogs(id);
      await queue.remove(id);
      return { logs, afterRemoval: (await queue.getJobLogs(id)).logs.length };
    },
    async logdrive(side) {
      const queue = await side.queue();
      await side.client.admin.ensureTopic({ name: 'logs', streams: true, retention: { streamIdleMs: HOUR_MS } });
      const logOf = (id: string) => side.client.topic('logs', json<string>()).stream(id);
      const read = async (id: string) => (await collect(logOf(id).read({ follow: false }))).map(({ value }) => value);
      const { id } = await queue.enqueue({ value: 0 });
      queue.work(async (job) => {
        for (const line of ['reading', 'writing']) await logOf(job.id).append(line);
      });
      await side.reach(queue, 'completed', 1);
      const logs = await read(id);
      await queue.removeCompletedJobs({ job: id });
      return { logs, afterRemoval: (await read(id)).length };
    },
    same: { logs: ['reading', 'writing'] },
    differs: { afterRemoval: { bullmq: 0, logdrive: 2 } },
  },

  Flows: {
    async bullmq(side, app) {
      const [parents, children] = [side.queue(), side.queue({}, 'children')];
      const { job: parent } = await side.own(new side.library.FlowProducer({ connection: side.connection })).add({
        name: 'ship',
        queueName: parents.name,
        children: [20, 5].map((data) => ({ name: 'pack', queueName: children.name, data })),
      });
      side.work(parents, async (job: Job) => sum(Object.values(await job.getChildrenValues())));
      side.work(children, (job) => app.hold(job.data).then(() => job.data));
      await app.starts(1);
      const runningParents = (await parents.getJobCounts()).active;
      app.releaseAll();
      return { total: await parent.waitUntilFinished(await side.events(parents)), runningParents };
    },
    async logdrive(side, app) {
      const [parents, children] = [await side.queue(), await side.queue({}, 'children')];
      const parent = await parents.enqueue({ value: [20, 5] });
      parents.work(async (job) => {
        const added = await children.enqueue(
          (job.value as number[]).map((value, at) => ({ value, name: `${job.id}~${at}`, keepNameMs: HOUR_MS })),
        );
        return sum(await Promise.all(added.map(({ id }) => children.result<number>(id))));
      });
      children.work((job) => app.hold(job.value).then(() => job.value));
      await app.starts(1);
      const runningParents = (await parents.counts()).running;
      app.releaseAll();
      return { total: await parents.result(parent.id), runningParents };
    },
    same: { total: 25 },
    differs: { runningParents: { bullmq: 0, logdrive: 1 } },
  },

  "The queue's Redis connection": {
    async bullmq(side, app) {
      const redis = await side.queue().client;
      const acquire = async () => app.run((await redis.set('import', 1, 'PX', HOUR_MS, 'NX')) ? 'acquired' : 'refused');
      await acquire();
      await acquire();
      const whileHeld = await app.starts(2);
      await redis.del('import');
      await acquire();
      return { whileHeld, afterRelease: app.started.at(-1) };
    },
    async logdrive(side, app) {
      const first = await side.client.lock('import', { sessionMs: HOUR_MS });
      app.run('acquired');
      const second = side.broker.client().lock('import', { sessionMs: HOUR_MS });
      const acquired = second.then(() => app.run('acquired'));
      const whileHeld = await app.starts(1);
      await first.release();
      await acquired;
      return { whileHeld, afterRelease: app.started.at(-1) };
    },
    same: { afterRelease: 'acquired' },
    differs: { whileHeld: { bullmq: ['acquired', 'refused'], logdrive: ['acquired'] } },
  },
};
