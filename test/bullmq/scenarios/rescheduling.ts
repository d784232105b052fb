/** Scenarios in which a job takes the place of another, or changes its time. */
import { expect } from 'vitest';
import { HOUR_MS, namesOf, type Scenarios, TOKEN } from './application.ts';

export const RESCHEDULING: Scenarios = {
  async 'of concurrent duplicates, one is stored with its own jobId and data'(app) {
    const deduplication = { id: 'charge' };
    const jobs = await Promise.all([...'abcd'].map((id) => app.producer().add(id, id, { jobId: id, deduplication })));
    const { id } = jobs[0]!;
    expect(jobs.map((job) => job.id)).toEqual([id, id, id, id]);
    expect((await app.queue.add('plain', {}, { deduplication })).id).toBe(id);
    expect(await app.queue.getDeduplicationJobId('charge')).toBe(id);
    expect(await app.queue.getWaiting()).toMatchObject([{ id, data: id }]);
  },

  async 'a debounce replaces jobs with and without a jobId'(app) {
    const opts = { delay: HOUR_MS, deduplication: { id: 'save', replace: true } };
    for (const [at, own] of [{}, { jobId: 'a' }, { jobId: 'b' }, {}, {}, { jobId: 'a' }].entries()) {
      const { id } = await app.queue.add('save', at, { ...opts, ...own });
      expect(await app.queue.getDelayed()).toMatchObject([{ id, data: at }]);
    }
  },

  async 'a template may have deduplication'(app) {
    await app.queue.upsertJobScheduler('tick', { every: HOUR_MS }, { opts: { deduplication: { id: 'x' } } as object });
    await app.take();
    expect(namesOf(await app.queue.getDelayed())).toEqual(['tick']);
  },

  async 'keepLastIfActive adds the last job once the active one has ended'(app) {
    const add = (name: string) =>
      app.queue.add(name, {}, { attempts: 2, deduplication: { id: 'sync', keepLastIfActive: true } });
    const { id } = await add('first');
    await add('dropped');
    const first = await app.take();
    for (const name of ['earlier', 'last']) expect((await add(name)).id).toBe(id);
    await first.moveToFailed(new Error('once'), TOKEN);
    expect(namesOf(await app.queue.getJobs())).toEqual(['first']);
    await (await app.take()).moveToFailed(new Error('twice'), TOKEN);
    await add('dropped');
    expect(namesOf(await app.queue.getWaiting())).toEqual(['last']);
    await (await app.take()).moveToCompleted(1, TOKEN, false);
    expect([await app.queue.count(), await app.queue.getDeduplicationJobId('sync')]).toEqual([0, null]);
  },

  async 'changeDelay() keeps the id, data, attempts and log of a job'(app) {
    for (const own of [{}, { jobId: 'one' }, { deduplication: { id: 'x' } }]) {
      const opts = { attempts: 2, backoff: HOUR_MS };
      const job = await app.queue.add('a', 'old', { ...opts, ...own });
      const { id } = job;
      await (await app.take()).moveToFailed(new Error('once'), TOKEN);
      await Promise.all([job.updateData('new'), job.updateProgress(7), job.log('row')]);
      await job.changeDelay(2 * HOUR_MS);
      expect(await app.queue.getDelayed()).toMatchObject([{ id, delay: 2 * HOUR_MS }]);
      await job.changeDelay(1);
      const again = await app.take();
      expect(again).toMatchObject({ id, data: 'new', progress: 7, attemptsMade: 1, failedReason: 'once' });
      await expect(job.changeDelay(1)).rejects.toThrow('not in the delayed state');
      await again.moveToCompleted('done', TOKEN, false);
      expect((await app.reach(job, 'completed')).returnvalue).toBe('done');
      expect((await app.queue.getJobLogs(id!)).logs).toEqual(['row']);
    }
  },
};
