/** What producers and dashboards do with jobs. */
import { expect } from 'vitest';
import { HOUR_MS, namesOf, type Scenarios, TOKEN, until } from './application.ts';

export const MANAGING: Scenarios = {
  async 'a jobId is taken until its job is removed'(app) {
    const add = async (name: string, removeOnComplete = false): Promise<string | undefined> => {
      await app.queue.add(name, {}, { jobId: 'order-7', removeOnComplete });
      return (await app.queue.getJob('order-7'))?.name;
    };
    expect([await add('a', true), await add('b')]).toEqual(['a', 'a']);
    await (await app.take()).moveToCompleted(1, TOKEN, false);
    expect(await add('c')).toBe('c');
    await (await app.take()).moveToCompleted(1, TOKEN, false);
    expect(await add('d')).toBe('c');
    await app.queue.remove('order-7');
    expect(await add('e')).toBe('e');
  },

  async 'concurrent producers add one job per deduplication id'(app) {
    const opts = { deduplication: { id: 'sync' } };
    const jobs = await Promise.all([1, 2, 3].map(() => app.producer().add('sync', {}, opts)));
    expect(new Set(jobs.map(({ id }) => id))).toEqual(new Set([await app.queue.getDeduplicationJobId('sync')]));
    await (await app.take()).moveToCompleted(1, TOKEN, false);
    await app.queue.add('again', {}, opts);
    expect(namesOf(await app.queue.getWaiting())).toEqual(['again']);
  },

  async 'a ttl outlasts its job, and replace keeps the last data'(app) {
    const opts = { delay: HOUR_MS, removeOnComplete: true, deduplication: { id: 'x', ttl: HOUR_MS, replace: true } };
    for (const name of 'abc') await app.queue.add(name, {}, opts);
    expect(namesOf(await app.queue.getDelayed())).toEqual(['c']);
    await app.queue.promoteJobs();
    await (await app.take()).moveToCompleted(1, TOKEN, false);
    await app.queue.add('d', {}, opts);
    expect(await app.queue.removeDeduplicationKey('x')).toBe(1);
    await app.queue.add('e', {}, opts);
    expect(namesOf(await app.queue.getDelayed())).toEqual(['e']);
  },

  async 'a list with one deduplication id adds one job, although a worker is idle'(app) {
    app.worker(async () => 1);
    await app.reach(await app.queue.add('first', {}), 'completed');
    const entry = { name: 'sync', data: {}, opts: { deduplication: { id: 'x' } } };
    const jobs = await app.queue.addBulk(Array.from({ length: 50 }, () => entry));
    expect(new Set(jobs.map(({ id }) => id)).size).toBe(1);
  },

  async 'replace keeps the last data of a list'(app) {
    const optsOf = (name: string) => ({
      delay: HOUR_MS,
      deduplication: { id: 'x', replace: true, extend: name === 'b' },
    });
    await app.queue.addBulk([...'abcd'].map((name) => ({ name, data: {}, opts: optsOf(name) })));
    expect(namesOf(await app.queue.getDelayed())).toEqual(['d']);
  },

  async 'a job that yields or fails returns behind the waiting ones'(app) {
    for (const name of 'abc') await app.queue.add(name, {}, { attempts: 2 });
    await (await app.take()).moveToFailed(new Error('once'), TOKEN);
    await (await app.take()).moveToDelayed(Date.now(), TOKEN);
    expect(namesOf([await app.take(), await app.take(), await app.take()])).toEqual([...'cab']);
  },

  async 'the first of two moves wins'(app) {
    await app.queue.add('a', {});
    const job = await app.take();
    const moving = job.moveToDelayed(Date.now() + HOUR_MS, TOKEN);
    await expect(job.moveToCompleted(1, TOKEN, false)).rejects.toThrow('Missing lock');
    await moving;
    expect(await job.getState()).toBe('delayed');
  },

  async 'clean() spares an old job that has just run'(app) {
    for (const name of 'abc') await app.queue.add(name, {}, { timestamp: Date.now() - 2 * HOUR_MS });
    await (await app.take()).moveToDelayed(Date.now() + HOUR_MS, TOKEN);
    await (await app.take()).moveToWait(TOKEN);
    for (const state of ['delayed', 'wait'] as const) await app.queue.clean(HOUR_MS, 0, state);
    expect(namesOf(await app.queue.getJobs()).sort()).toEqual(['a', 'b']);
  },

  async 'the options of a scheduled run add a plain job'(app) {
    await app.queue.upsertJobScheduler('tick', { every: HOUR_MS });
    const { opts } = await app.take();
    await app.queue.add('copy', {}, { ...opts, jobId: 'copy' });
    expect((await app.take()).id).toBe('copy');
    expect(await app.queue.getJobSchedulersCount()).toBe(1);
  },

  async 'a retry does not take a deduplication id back'(app) {
    const opts = { deduplication: { id: 'x' } };
    await app.queue.add('a', {}, opts);
    await (await app.take()).moveToFailed(new Error('no'), TOKEN);
    await app.queue.retryJobs();
    await app.queue.add('b', {}, opts);
    expect(await app.queue.count()).toBe(2);
  },

  async 'a ttl ends with a drain, but not with removeOnFail'(app) {
    const add = (id: string): unknown =>
      app.queue.add(id, {}, { removeOnFail: 1, deduplication: { id, ttl: HOUR_MS } });
    await add('a');
    await app.queue.drain();
    for (const id of 'ab') {
      await add(id);
      await (await app.take()).moveToFailed(new Error('no'), TOKEN);
    }
    await until(async () => (await app.queue.getFailedCount()) === 1);
    await add('a');
    expect(await app.queue.count()).toBe(0);
  },

  async 'delayed jobs are listed by their due time, and can be added again'(app) {
    for (const hours of [3, 1, 2])
      await app.queue.add(`${hours}`, {}, { delay: hours * HOUR_MS, jobId: `in-${hours}` });
    expect(namesOf(await app.queue.getDelayed(0, 1))).toEqual(['1', '2']);
    await (await app.queue.getJob('in-1'))!.remove();
    await app.queue.add('1', {}, { delay: 4 * HOUR_MS, jobId: 'in-1' });
    expect(namesOf(await app.queue.getDelayed())).toEqual(['2', '3', '1']);
  },

  async 'a long list is added in order, paged, cleaned and drained'({ queue }) {
    await queue.addBulk(
      Array.from({ length: 1_100 }, (_, at) => ({ name: `${at}`, data: {}, opts: { timestamp: 1 } })),
    );
    expect(namesOf(await queue.getWaiting(999, 1_001))).toEqual(['999', '1000', '1001']);
    expect(await queue.clean(0, 3, 'wait')).toHaveLength(3);
    expect(await queue.count()).toBe(1_097);
    await queue.drain();
    expect(await queue.count()).toBe(0);
  },

  async 'a scheduler runs up to its limit'(app) {
    await app.queue.upsertJobScheduler('tick', { every: 20, limit: 3 }, { data: { n: 1 } });
    app.worker(async ({ data }) => data);
    await until(async () => (await app.queue.getCompletedCount()) === 3);
    expect(await app.queue.count()).toBe(0);
    expect(await app.queue.getJobScheduler('tick')).toMatchObject({ iterationCount: 3, template: { data: { n: 1 } } });
  },

  async 'a scheduler has one run, which only its removal ends'(app) {
    const { queue } = app;
    const startDate = Date.now() + 24 * HOUR_MS;
    await Promise.all(
      [1, 2, 3, 1].map((hour) =>
        app.producer().upsertJobScheduler('report', { pattern: `0 ${hour} * * *`, startDate }),
      ),
    );
    for (const name of ['old', 'new'])
      await queue.upsertJobScheduler('report', { pattern: '0 5 * * *', startDate }, { name });
    await queue.drain(true);
    const runs = await queue.getDelayed();
    expect(namesOf(runs)).toEqual(['new']);
    await expect(runs[0]!.remove()).rejects.toMatchObject({ code: -8 });
    expect(await queue.removeJobScheduler('report')).toBe(true);
    expect([await queue.count(), await queue.getJobSchedulers()]).toEqual([0, []]);
  },

  async 'a scheduler can be upserted after its run was promoted'(app) {
    const times = { pattern: '0 5 * * *', startDate: Date.now() + 24 * HOUR_MS };
    await (await app.queue.upsertJobScheduler('report', times)).promote();
    await (await app.take()).moveToCompleted(1, TOKEN, false);
    await app.queue.upsertJobScheduler('report', times, { name: 'new' });
    expect(namesOf(await app.queue.getDelayed())).toEqual(['new']);
  },

  async 'an obliterated queue is empty and usable'(app) {
    await app.queue.upsertJobScheduler('tick', { every: HOUR_MS });
    await app.queue.add('old', {}, { jobId: 'one' });
    await app.queue.obliterate();
    await app.queue.add('new', {}, { jobId: 'one' });
    expect([(await app.take()).name, await app.queue.getJobSchedulersCount()]).toEqual(['new', 0]);
  },

  async 'a listener resumes after an event'(app) {
    await app.queue.addBulk([...'abc'].map((name) => ({ name, data: {} })));
    const first = await new Promise<string>((resolve) => app.events().once('added', (_, id) => resolve(id)));
    const names: string[] = [];
    app.events(first).on('added', ({ name }) => names.push(name));
    await until(() => names.includes('c'));
    expect(names).toEqual(['b', 'c']);
  },
};
