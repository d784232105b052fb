/** BullMQ applications on three real nodes, while processes are killed with SIGKILL. */
// @module-tag slow
import { expect, test } from 'vitest';
import type { ExampleProcess } from '../processes/support/example-process.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { eventually } from '../support/eventually.ts';
import { startApp } from './apps/start.ts';

/** The leader of each is killed once. They have the jobs, the schedulers and the notes. */
const TOPICS = ['bull.mails', 'bull.mails.state', 'bull.mails.steps'];

/** The rest of each line that begins with the word. */
function printed(apps: readonly ExampleProcess[], word: string): string[] {
  return apps.flatMap(({ output }) =>
    [...output.matchAll(new RegExp(`^${word} (.*)\n`, 'gm'))].map((line) => line[1]!),
  );
}

async function printsMore(apps: readonly ExampleProcess[], word: string, count: number): Promise<void> {
  const before = printed(apps, word).length;
  await eventually(() => printed(apps, word).length >= before + count, {
    what: `${count} more lines of "${word}"`,
    timeoutMs: 120_000,
  });
}

test('kills of leaders, workers and producers lose no acknowledged job, and end no scheduler', async () => {
  await using cluster = await TestCluster.create({ nodes: 3 });
  const start = (app: string, env = {}) => startApp(`test/bullmq/apps/${app}.mjs`, cluster.servers, env);
  const [producers, workers]: [ExampleProcess[], ExampleProcess[]] = [[], []];
  const makesProgress = async (): Promise<void> => {
    await printsMore(producers, 'added', 20);
    await printsMore(workers, 'sent', 20);
  };
  for (const topic of TOPICS) {
    const producer = await start('producer', producers.length === 0 ? { IS_FIRST: '1' } : {});
    const worker = await start('worker', { HANGS: '1' });
    producers.push(producer);
    workers.push(worker);
    await makesProgress();
    const leader = await cluster.leaderOf(topic);
    await leader.kill();
    await makesProgress();
    await cluster.start();
    // Neither has ended by itself.
    for (const app of [worker, producer]) expect(await app.stop('SIGKILL')).toEqual([null, 'SIGKILL']);
  }
  expect(printed(workers, 'hanging')).toHaveLength(TOPICS.length);

  workers.push(await start('worker'));
  const owed = [...printed(producers, 'added'), ...printed(workers, 'hanging')];
  const areAllSent = (): boolean => {
    const sent = new Set(printed(workers, 'sent'));
    expect(owed.filter((mail) => !sent.has(mail))).toEqual([]);
    return true;
  };
  await eventually(areAllSent, { what: 'all acknowledged jobs', pollMs: 200, timeoutMs: 120_000 });
  await Promise.all(['interval', 'cron', 'changing'].map((scheduler) => printsMore(workers, scheduler, 5)));
});
