/** Failures of jobs, as applications and developers see them. */
import { expect, test } from 'vitest';
import { Failures } from '../../src/client/callbacks/failures.ts';
import { EventHub } from '../../src/client/connection/events.ts';
import { type ClientEvent, Reject, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { connect, shareBroker } from './support/shared-broker.ts';
import { World } from './support/world.ts';

shareBroker();

test('a handler that fails is reported to onFailed and as an event', { tags: 'slow' }, async () => {
  const client = connect();
  await client.admin.createTopic({ name: 'mails', partitions: 1 });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send', backoffMs: [10] });
  const events: ClientEvent[] = [];
  void (async () => {
    for await (const event of client.events()) if (event.kind === 'job-failed') events.push(event);
  })();
  await client.topic('mails', utf8).append({ value: 'x' });
  const failed: unknown[] = [];
  const worker = client
    .topic('mails', utf8)
    .queue('send')
    .work(
      ({ deliveries }) => {
        throw deliveries === 1 ? new Error('no connection') : new Reject('no address');
      },
      { onFailed: ({ value, deliveries }, error) => void failed.push([value, deliveries, String(error)]) },
    );
  await eventually(() => failed.length === 2, { what: 'both failures' });
  expect(failed).toEqual([
    ['x', 1, 'Error: no connection'],
    ['x', 2, 'Reject: no address'],
  ]);
  const shown = { topic: 'mails', queue: 'send', partition: 0, offset: 0 };
  expect(events).toMatchObject([
    { ...shown, deliveries: 1, error: { message: 'no connection' } },
    { ...shown, deliveries: 2, error: { message: 'no address' } },
  ]);
  await worker.drain();
});

test('without a listener each message is a line, once a minute', async () => {
  const world = new World();
  const failures = new Failures(world.platform, new EventHub());
  const fail = (message: string, isSeen = false): void => {
    const job = { topic: 'mails', queue: 'send', partition: 0, offset: 7, job: '1-0-7', deliveries: 2 };
    failures.report({ kind: 'job-failed', ...job, error: new Error(message) }, isSeen);
  };
  for (const message of ['away', 'away', 'bad\u001b[2J']) fail(message);
  fail('seen', true);
  const line = 'logdrive: A job of queue "send" of topic "mails" failed: ';
  expect(world.warnings.map((warning) => warning.split('\n')[0])).toEqual([
    `${line}away (job 1-0-7, delivery 2)`,
    `${line}bad\\u001b[2J (job 1-0-7, delivery 2)`,
  ]);
  await world.advance(60_000);
  fail('away');
  expect(world.warnings).toHaveLength(3);
});

test('the line is followed by the indented stacks of the error and its causes', () => {
  const world = new World();
  const error = new TypeError('fetch failed', { cause: new Error('refused\nlogdrive: \u001b[2J') });
  const job = { topic: 't', queue: 'q', partition: 0, offset: 7, job: '1-0-7', deliveries: 2 };
  new Failures(world.platform, new EventHub()).report({ kind: 'job-failed', ...job, error });
  expect(world.warnings[0]).toContain('failures.test.ts');
  expect(world.warnings[0]!.split('\n').filter((line) => !/^ +at /.test(line))).toEqual([
    expect.stringContaining('failed: fetch failed: refused\\u000alogdrive: \\u001b[2J (job 1-0-7, delivery 2)'),
    '  TypeError: fetch failed',
    '  Caused by: Error: refused',
    '  logdrive: \\u001b[2J',
  ]);
});
