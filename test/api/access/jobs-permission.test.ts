/** The permission `jobs`: a web server follows single jobs, and cannot act as a worker. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { commonPermissions } from '../../../src/api/access/grants.ts';
import { json } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

async function setUp() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const owner = broker.client();
  for (const topic of ['mails', 'others']) {
    await owner.admin.createTopic({ name: topic });
    await owner.admin.ensureQueue({ topic, name: 'send', history: true, steps: true });
  }
  await owner.admin.setUser({ name: 'web', append: ['mails', 'others'], jobs: ['mails'] });
  const web = broker.client({ auth: { token: (await owner.admin.createToken('web')).token } });
  return { owner, web, mails: web.topic('mails', json()) };
}

test('it allows answering a job and waiting for its result, by id and by name', async () => {
  const { owner, mails } = await setUp();
  const queue = mails.queue('send');
  const worker = owner
    .topic('mails', json())
    .queue('send')
    .work((job) => job.waitFor('approval'));
  const { id } = await mails.enqueue({ value: 1 });
  await mails.enqueue({ value: 2, name: 'second' });
  await queue.answer(id, 'approval', 'yes');
  await queue.answer({ name: 'second' }, 'approval', 'no');
  expect([await queue.result(id), await queue.result({ name: 'second' })]).toEqual(['yes', 'no']);
  await worker.drain();
});

test('it allows canceling one job, by id and by name', async () => {
  const { owner, web, mails } = await setUp();
  const [first] = await mails.enqueue([{ value: 1 }, { value: 2, name: 'second' }, { value: 3 }]);
  expect(await web.admin.dropJobs('mails', 'send', { job: first!.id })).toBe(1);
  expect(await web.admin.dropJobs('mails', 'send', { name: 'second', state: 'waiting' })).toBe(1);
  expect(await owner.admin.dropJobs('mails', 'send', { state: 'waiting' })).toBe(1);
});

test('the timeline says who answered or canceled a job, or that it was replaced', async () => {
  const { owner, web, mails } = await setUp();
  const job = (id: string) => owner.admin.getJob('mails', 'send', id);
  const replaced = await mails.enqueue({ value: 1, name: 'one' });
  const { id } = await mails.enqueue({ value: 2, name: 'one', replace: true });
  const worker = owner
    .topic('mails')
    .queue('send')
    .work((each) => each.waitFor('approval').then(() => each.waitFor('more')));
  await mails.queue('send').answer(id, 'approval', 'yes');
  const waitsForMore = async () => JSON.stringify((await job(id)).waitsFor)?.includes('more');
  await eventually(waitsForMore, { what: 'the second wait', timeoutMs: 10_000 });
  await worker.drain();
  await web.admin.dropJobs('mails', 'send', { job: id });
  // The first read finds the pending rows, and the second one the steps topic.
  for (const waitMs of [0, 2_000]) {
    await sleep(waitMs);
    expect(await job(replaced.id)).toMatchObject({ outcome: 'dropped', isReplaced: true });
    const { canceledBy, isReplaced, steps } = await job(id);
    const answer = steps!.find(({ kind }) => kind === 'answer');
    expect([canceledBy, isReplaced, answer?.answeredBy]).toEqual(['web', undefined, 'web']);
  }
  for await (const row of owner.admin.listJobs('mails', 'send', { state: 'finished' })) {
    expect(Object.keys(row)).not.toEqual(expect.arrayContaining([expect.stringMatching(/canceledBy|isReplaced/)]));
  }
});

test('it allows nothing else, and nothing on another topic', async () => {
  const { web, mails } = await setUp();
  const { admin } = web;
  const { id } = await mails.enqueue({ value: 1, key: 'k' });
  const other = await web.topic('others', json()).enqueue({ value: 1 });
  const first = (rows: AsyncIterable<unknown>) => rows[Symbol.asyncIterator]().next();
  const refused = [
    ['work', () => admin.dropJobs('mails', 'send', { state: 'waiting' })],
    ['work', () => admin.dropJobs('mails', 'send', { state: 'waiting', count: 1 })],
    ['work', () => admin.getJob('mails', 'send', id)],
    ['work', () => admin.runJob('mails', 'send', id)],
    ['work', () => admin.redriveQueue('mails', 'send', { job: id })],
    ['work', () => first(admin.listJobs('mails', 'send'))],
    ['work', () => first(admin.findJobs('mails', 'send', 'k'))],
    ['work', () => first(mails.queue('send').jobs())],
    ['read', () => first(mails.subscribe())],
    ['jobs', () => admin.dropJobs('others', 'send', { job: other.id })],
    ['jobs', () => web.topic('others').queue('send').result(other.id)],
    ['jobs', () => web.topic('others').queue('send').answer(other.id, 'approval', 1)],
  ] as const;
  for (const [needed, call] of refused) {
    await expect(call(), String(call)).rejects.toMatchObject({
      code: 'FORBIDDEN',
      message: expect.stringContaining(`\`${needed}\``),
    });
  }
});

test('an empty id or name does not select all jobs of a state, and it cannot be limited to streams', async () => {
  const { owner, web, mails } = await setUp();
  await mails.enqueue({ value: 1 });
  for (const which of [{ job: '' }, { name: '' }]) {
    const dropping = web.admin.dropJobs('mails', 'send', { ...which, state: 'waiting' });
    await expect(dropping).rejects.toMatchObject({ code: 'INVALID' });
  }
  expect(await owner.admin.dropJobs('mails', 'send', { state: 'waiting' })).toBe(1);
  await expect(owner.admin.setUser({ name: 'ann', jobs: ['mails/ann'] })).rejects.toMatchObject({ code: 'INVALID' });
});

test('with `append`, it is enough for client.queue(), and for counting and canceling there', async () => {
  const { owner, web } = await setUp();
  await owner.admin.setUser({ name: 'web', append: ['orders'], jobs: ['orders'] });
  const options = { perKey: 2, keepFinishedMs: 60_000, keepDeadMs: 60_000 };
  const worker = (await owner.queue('orders', options)).work(() => 'sent');
  const orders = await web.queue('orders', options);
  expect(await orders.result((await orders.enqueue({ value: 1 })).id)).toBe('sent');
  await orders.enqueue({ value: 2, name: 'later', afterMs: 60_000 });
  expect(await orders.dropJobs({ name: 'later' })).toBe(1);
  expect(await orders.counts()).toMatchObject({ completed: 1 });
  await worker.drain();
});

test('a token can claim it of an issuer that grants `work`, and gains no `work` from it', () => {
  expect(commonPermissions({ work: ['mails*'] }, { jobs: ['mails', 'others'] })).toEqual({ jobs: ['mails'] });
  expect(commonPermissions({ jobs: ['mails'] }, { work: ['mails'] })).toEqual({ jobs: ['mails'] });
  expect(commonPermissions({ work: ['mails'] }, { work: ['mails'] })).toEqual({ work: ['mails'] });
});
