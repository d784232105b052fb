/** `logdrive schedule` with stored schedules. */
// @module-tag slow
import { expect, test } from 'vitest';
import { testBroker } from '../../../src/testing/index.ts';
import { logdrive, logdriveOk } from '../../support/command.ts';

test('a schedule is stored, listed beside those of clients, run, paused, resumed and deleted', async () => {
  await using broker = await testBroker({ listen: true });
  const client = broker.client();
  await client.admin.createTopic({ name: 'mails' });
  await client.schedule('own', { everyMs: 60_000_000 }, () => undefined);
  const words = (line: string) => ['schedule', ...line.split(' '), '-s', broker.url!];
  const run = async (line: string) => (await logdriveOk(words(line))).stdout.toString();

  const stored = await run('store digest mails --every 1d --max-runs 3 --value hello --key ada --priority 2 -H a=b');
  expect(stored).toMatch(/digest +mails +every 1d +- +0\/3 .* waiting/);
  expect(stored).toContain('Record: {"priority":2,"key":"ada","value":"hello","headers":{"a":"b"}}');
  const names = async (line: string) => JSON.parse(await run(`${line} --output json`)).map(({ name }: never) => name);
  expect([await names('ls'), await names('ls -t mails')]).toEqual([['own', 'digest'], ['digest']]);
  await run('run digest');
  await broker.advance(2_000);
  await broker.idle();
  expect(await run('info digest')).toContain('1/3');
  expect(await run('pause digest')).toContain('paused');
  expect(await run('resume-restored')).toBe('Resumed 0 schedules.\n');
  expect(await run('resume digest')).toContain('waiting');
  expect(await run('rm digest')).toBe('digest is deleted\n');
  for (const line of [
    'rm digest',
    'info digest',
    'store digest mails --value a',
    'store own mails --every 1d --value a',
  ]) {
    expect((await logdrive(words(line))).code, line).not.toBe(0);
  }
});

test('store warns of a value that the workers of client.queue() cannot decode', async () => {
  await using broker = await testBroker({ listen: true });
  await broker.client().queue('mails');
  await broker.client().admin.createTopic({ name: 'lines' });
  const warningOf = async (topic: string, value: string) =>
    (await logdriveOk(['schedule', 'store', topic, topic, '--every', '1d', '--value', value, '-s', broker.url!]))
      .stderr;
  expect(await warningOf('mails', 'hello')).toContain('not JSON');
  expect([await warningOf('mails', '"hello"'), await warningOf('lines', 'hello')]).toEqual([
    expect.stringMatching(/^schedule mails of mails: value .*\n$/),
    '',
  ]);
});
