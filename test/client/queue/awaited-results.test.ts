/** A client that drains while its handlers await the results of jobs that its own workers would have run. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Job, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

const STALLED_MS = 4_000;

type Child = (signal?: AbortSignal) => Promise<unknown>;

/**
 * Starts a parent that calls `child()` only after the drain has stopped the worker of the children. Another job runs
 * beside it until `drained()` is called.
 * @param hasContext Whether the platform has an asynchronous context, which browsers lack.
 */
async function draining(parent: (child: Child, job: Job<string, string>) => Promise<unknown>, hasContext = true) {
  const { every } = nodePlatform.timers;
  let endPeriod = (): void => {};
  const spy = vi.spyOn(nodePlatform.timers, 'every').mockImplementation((periodMs, fn) => {
    if (periodMs !== STALLED_MS) return every(periodMs, fn);
    endPeriod = fn;
    return { cancel: () => {} };
  });
  const { asyncContext } = nodePlatform;
  if (!hasContext) Object.assign(nodePlatform, { asyncContext: undefined });
  const broker = await testBroker();
  onTestFinished(async () => {
    spy.mockRestore();
    Object.assign(nodePlatform, { asyncContext });
    await broker.stop();
  });
  const [client, other] = [broker.client(), broker.client()];
  for (const topic of ['albums', 'photos', 'covers']) {
    await other.admin.ensureTopic({ name: topic });
    await other.admin.ensureQueue({ topic, name: 'run', history: true, backoffMs: [3_600_000] });
  }
  const [albums, photos] = [client.topic('albums', utf8), client.topic('photos', utf8)];
  const children = photos.queue('run').work(() => 'own');
  const covers = client.topic('covers', utf8);
  let finishCover: ((value?: unknown) => void) | undefined;
  covers.queue('run').work(() => new Promise((resolve) => (finishCover = resolve)));
  const cover = await covers.enqueue({ value: 'May' });
  await eventually(() => finishCover !== undefined, { what: 'the other job' });
  const seen: string[] = [];
  const child: Child = async (signal) => {
    await children.closed;
    const { id } = await photos.enqueue({ value: 'a' });
    seen.push('awaiting');
    return await photos.queue('run').result(id, { signal });
  };
  const handler = (job: Job<string, string>): Promise<unknown> => {
    seen.push('started');
    return parent(child, job);
  };
  albums.queue('run').work(handler, { onFailed: () => seen.push('failed') });
  const { id } = await albums.enqueue({ value: 'May' });
  await eventually(() => seen.includes('started'), { what: 'the parent' });
  const draining = client.drain();
  const drained = (): Promise<void> => {
    finishCover!();
    return draining;
  };
  await eventually(() => seen.includes('awaiting'), { what: 'the child' });
  const stall = async (): Promise<void> => {
    endPeriod();
    endPeriod();
    // The answer to this request follows those to the requests of the periods.
    await client.admin.getJob('albums', 'run', id);
  };
  const stateOf = (topic: string, job: string) => () => other.admin.getJob(topic, 'run', job);
  return { other, drained, stall, seen, parent: stateOf('albums', id), bystander: stateOf('covers', cover.id) };
}

const wrapped = (cause: unknown): never => {
  throw new Error('no photo', { cause });
};

const swallowed = (child: Child): Promise<unknown> => child().catch(() => 'no photo');

test.each<[string, Parameters<typeof draining>[0], boolean, string]>([
  ['swallows the error', swallowed, true, 'completed'],
  ['lets the error pass', (child) => child(), true, 'completed'],
  ['lets the error pass in a browser', (child) => child(), false, 'completed'],
  ['wraps the error in a browser', (child) => child().catch(wrapped), false, 'completed'],
  [
    'catches the error in a browser, but has passed its signal',
    (child, { signal }) => swallowed(() => child(signal)),
    false,
    'completed',
  ],
  // Either handler may have made the call.
  ['swallows the error in a browser', swallowed, false, 'waiting'],
])('a parent that %s goes back to its queue, and has not failed', async (_what, handler, hasContext, ofBystander) => {
  const { drained, stall, seen, parent, bystander } = await draining(handler, hasContext);
  await stall();
  await eventually(async () => (await parent()).state !== 'running', { what: 'the end of the parent' });
  await drained();
  expect([(await parent()).state, (await bystander()).state]).toEqual(['waiting', ofBystander]);
  expect(seen).not.toContain('failed');
});

test('a parent waits for a child that another process runs', async () => {
  const { other, drained, stall, parent } = await draining((child, { signal }) => child(signal));
  let finish: ((result: string) => void) | undefined;
  const slowly = (): Promise<string> => new Promise((resolve) => (finish = resolve));
  other.topic('photos').queue('run').work(slowly);
  await eventually(() => finish !== undefined, { what: 'the other worker' });
  await stall();
  finish!('other');
  await drained();
  expect(await parent()).toMatchObject({ state: 'completed', result: 'other' });
});
