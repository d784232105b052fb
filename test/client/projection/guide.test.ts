/** Runs the code of docs/event-sourcing.md as it is printed. */
// @module-tag slow
import { readFileSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { expect, onTestFinished, test, vi } from 'vitest';
import { json, sqlite } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { runExample } from '../support/document-examples.ts';

const GUIDE = readFileSync('docs/event-sourcing.md', 'utf8');

/** Runs the guide, and then `more` in its scope. @returns what they have printed. */
async function follow(more = ''): Promise<unknown[]> {
  await using broker = await testBroker();
  const printed: unknown[] = [];
  const blocks = [...GUIDE.matchAll(/^```js\n([\s\S]*?)^```/gm)].map(([, code]) => code);
  await runExample([...blocks, more].join('\n'), {
    broker,
    json,
    sqlite,
    connect: () => broker.client(),
    console: { log: (value: unknown) => printed.push(value) },
    DatabaseSync: class extends DatabaseSync {
      constructor() {
        super(':memory:');
      }
    },
  });
  return printed;
}

test('the guide prints what its comments say, and has at most 1,500 words', async () => {
  const promised = [...GUIDE.matchAll(/^console\.log.*\/\/ (\w+)$/gm)].map(([, value]) => value);
  expect(promised).toHaveLength(3);
  expect((await follow()).map(String)).toEqual(promised);
  expect(GUIDE.split(/\s+/).length).toBeLessThanOrEqual(1_500);
});

test('concurrent commands append one event, and a paid booking of the old format does not expire', async () => {
  const printed = await follow(`
    await bookings.stream('old').append({ type: 'created', mail: 'cy@example.com' });
    await place('old', 'request-3', 'other@example.com');
    await Promise.all([pay('old', 'request-4'), pay('old', 'request-4')]);
    await broker.advance(15 * 60_000);
    await broker.idle({ groups: ['bookings_v2'] });
    console.log({ ...db.prepare("SELECT email, status FROM bookings_v2 WHERE id = 'old'").get() });
    const records = await Array.fromAsync(bookings.stream('old').read({ follow: false }));
    console.log(records.map(({ headers }) => headers.map(({ value }) => new TextDecoder().decode(value))));`);
  expect(printed.slice(3)).toEqual([{ email: 'cy@example.com', status: 'paid' }, [[], ['request-4']]]);
});

test('a repeated command can wait for the table too', async () => {
  const block = /^const \{ token[\s\S]*?(?=^```)/m.exec(GUIDE)![0];
  const printed = await follow(`{ ${block.replaceAll('booking-1', 'booking-2').replaceAll('_v1', '_v2')} }`);
  expect(printed.slice(3)).toEqual(['expired']);
});

test('an event of a newer type stops the projection before later events, and the group says why', async () => {
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => stderr.mockRestore());
  const printed = await follow(`
    await bookings.stream('booking-2').append({ type: 'refunded' });
    const late = await place('booking-3', 'request-3', 'cy@example.com');
    console.log(await client.admin.whenHandled('bookings_v2', late.token, { timeoutMs: 20_000 }).catch(({ code }) => code));
    console.log((await client.admin.describeGroup('bookings_v2', { details: true })).partitions[0].failure.message);
    console.log(db.prepare('SELECT id FROM bookings_v2').all().length);`);
  expect(printed.slice(3)).toEqual(['TIMEOUT', expect.stringContaining('Unknown event type refunded'), 1]);
});
