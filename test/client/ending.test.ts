/** How client.drain() ends work of all kinds, and what others get of it. */
// @module-tag slow
import { expect, test } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { connect, shareBroker } from './support/shared-broker.ts';

shareBroker();

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

async function topicWith(name: string, records: number, settings = {}): Promise<void> {
  const client = connect();
  await client.admin.createTopic({ name, partitions: 1 });
  await client.admin.ensureQueue({ topic: name, name: 'send', ...settings });
  for (let at = 0; at < records; at += 1) await client.topic(name, utf8).append({ value: String(at) });
}

test('without a limit, running handlers end, and what waits goes to others at once', async () => {
  await topicWith('unlimited', 3);
  const seen: string[] = [];
  const old = connect();
  old
    .topic('unlimited', utf8)
    .queue('send')
    .work(
      async ({ value }) => {
        seen.push(`old ${value}`);
        await sleep(500);
        seen.push('old ended');
      },
      { concurrency: 1 },
    );
  await eventually(() => seen.length === 1, { what: 'the first job' });
  const drained = old.drain();
  const next = connect()
    .topic('unlimited', utf8)
    .queue('send')
    .work(({ value, deliveries }) => void seen.push(`next ${value}.${deliveries}`));
  await drained;
  await eventually(() => seen.length === 4, { what: 'the others' });
  expect([...seen].sort()).toEqual(['next 1.1', 'next 2.1', 'old 0', 'old ended']);
  await next.drain();
});

test('after the limit signals abort, and others have the job, the partition and the lock', async () => {
  await topicWith('limited', 1);
  const old = connect();
  const lock = await old.lock('limited-lock');
  const signals: AbortSignal[] = [lock.signal];
  old
    .topic('limited', utf8)
    .queue('send')
    .work(({ signal }) => {
      signals.push(signal);
      return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
    });
  const orders = old.topic('limited', utf8).subscribe({ group: 'limited' });
  void (async () => {
    for await (const { partition } of orders) {
      signals.push(orders.signalOf(partition));
      await new Promise(() => undefined);
    }
  })();
  await eventually(() => signals.length === 3, { what: 'work of each kind' });
  const next = connect();
  const taken: string[] = [];
  const locked = next.lock('limited-lock').then(() => taken.push('lock'));
  const sinceMs = performance.now();
  await old.drain({ timeoutMs: 300 });
  expect(performance.now() - sinceMs).toBeGreaterThan(290);
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, true, true]);
  const worker = next
    .topic('limited', utf8)
    .queue('send')
    .work(({ deliveries }) => void taken.push(`delivery ${deliveries}`));
  for await (const { value } of next.topic('limited', utf8).subscribe({ group: 'limited' })) {
    taken.push(`record ${value}`);
    break;
  }
  await locked;
  await eventually(() => taken.length === 3, { what: 'all of it' });
  expect(taken.sort()).toEqual(['delivery 1', 'lock', 'record 0']);
  await worker.drain();
});

test('a job that may be begun once is a dead letter when its work is interrupted', async () => {
  await topicWith('once', 2, { maxDeliveries: 1 });
  const old = connect();
  const begun: string[] = [];
  old
    .topic('once', utf8)
    .queue('send')
    .work(
      ({ value, signal }) => {
        begun.push(value);
        // The second one takes no notice of the signal.
        return new Promise((_, reject) => value === '0' && signal.addEventListener('abort', () => reject(new Error())));
      },
      { concurrency: 2 },
    );
  await eventually(() => begun.length === 2, { what: 'both jobs' });
  await old.drain({ timeoutMs: 100 });
  const dead = async (): Promise<boolean> => {
    const { partitions } = await connect().admin.describeQueue('once', 'send');
    return partitions[0]!.dead === 2;
  };
  await eventually(dead, { what: 'two dead letters' });
});

test('a record whose work stopped with its signal goes to the next consumer', async () => {
  await topicWith('stopped', 2);
  const old = connect();
  const orders = old.topic('stopped', utf8).subscribe({ group: 'stopped' });
  const begun: string[] = [];
  const reading = (async () => {
    for await (const { value, partition } of orders) {
      begun.push(value);
      const signal = orders.signalOf(partition);
      if (value === '1') await new Promise((resolve) => signal.addEventListener('abort', resolve));
    }
  })();
  await eventually(() => begun.length === 2, { what: 'the second record in hand' });
  await old.drain({ timeoutMs: 100 });
  await reading;
  for await (const { value } of connect().topic('stopped', utf8).subscribe({ group: 'stopped' })) {
    expect(value).toBe('1');
    break;
  }
});

test('a handler that waits for a lock gets it while the client drains', async () => {
  await topicWith('locked', 1);
  const held = await connect().lock('locked');
  const old = connect();
  const seen: string[] = [];
  old
    .topic('locked', utf8)
    .queue('send')
    .work(async () => {
      seen.push('begun');
      await (await old.lock('locked')).release();
      seen.push('ended');
    });
  await eventually(() => seen.length === 1, { what: 'the job' });
  await sleep(200);
  const drained = old.drain();
  await sleep(200);
  await held.release();
  await drained;
  expect(seen).toEqual(['begun', 'ended']);
});

test('a loop over jobs reports that its client was closed', async () => {
  await topicWith('closed-loop', 0);
  const client = connect();
  const jobs = client.topic('closed-loop', utf8).queue('send').jobs();
  const next = expect(jobs[Symbol.asyncIterator]().next()).rejects.toMatchObject({ code: 'CLOSED' });
  await sleep(200);
  await client.close();
  await next;
});

test('a client that stands in line for a lock leaves the line', async () => {
  const [first, second, third] = [connect(), connect(), connect()];
  const held = await first.lock('line');
  const waiting = expect(second.lock('line')).rejects.toMatchObject({ code: 'CLOSED' });
  await sleep(200);
  const last = third.lock('line');
  await second.drain();
  await waiting;
  await held.release();
  expect((await last).signal.aborted).toBe(false);
});

test('closing the client aborts the signals of all that others will get', async () => {
  await topicWith('closed', 1);
  const client = connect();
  const signals: AbortSignal[] = [];
  client
    .topic('closed', utf8)
    .queue('send')
    .work(({ signal }) => {
      signals.push(signal);
      return new Promise(() => undefined);
    });
  const orders = client.topic('closed', utf8).subscribe({ group: 'closed' });
  void (async () => {
    for await (const { partition } of orders) {
      signals.push(orders.signalOf(partition));
      await new Promise(() => undefined);
    }
  })();
  await eventually(() => signals.length === 2, { what: 'work of both kinds' });
  await client.close();
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, true]);
});

test('after the limit the signal of a scheduled handler aborts', async () => {
  const client = connect();
  let signal: AbortSignal | undefined;
  await client.schedule('limited-run', { everyMs: 1_000 }, async (run) => {
    signal = run.signal;
    await new Promise((resolve) => run.signal.addEventListener('abort', resolve));
  });
  await eventually(() => signal !== undefined, { what: 'a run' });
  await client.drain({ timeoutMs: 200 });
  expect(signal?.aborted).toBe(true);
});
