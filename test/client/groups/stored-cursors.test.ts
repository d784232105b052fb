/** Applications that store the cursors of their batches, and return to them with seek(). */
// @module-tag slow
import { setTimeout as sleep, setImmediate as tick } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  type Client,
  type GroupSubscribeOptions,
  type GroupSubscription,
  type LogError,
  type Subscription,
  utf8,
} from '../../../src/client/index.ts';
import { Scene } from '../../tools/backup/support/scene.ts';

type Letters = Subscription<string, string>;

const logOf = (client: Client) => client.topic('log', utf8);

async function append(client: Client, letters: string, partition = 0): Promise<void> {
  await logOf(client).appendBatch([...letters].map((value) => ({ value, partition })));
}

/** Reads to the tail. @returns the letters, and the error that has ended the subscription. */
async function outcomeOf(subscription: Letters): Promise<{ letters: string; error?: LogError }> {
  let letters = '';
  const reading = (async () => {
    for await (const { value } of subscription) letters += value;
  })();
  const end = (): Promise<void> =>
    (subscription as GroupSubscription<string, string>).drain?.() ?? subscription.close();
  try {
    await Promise.all([reading, subscription.caughtUp().then(end)]);
    return { letters };
  } catch (error) {
    await Promise.allSettled([reading]);
    return { letters, error: error as LogError };
  }
}

/** The cursors of batches of one record, by their letter. */
async function cursorsOf(client: Client): Promise<Record<string, string>> {
  const batches = logOf(client).subscribe({ to: 'tail' }).batches({ maxRecords: 1 });
  return Object.fromEntries(await Array.fromAsync(batches, ({ records, cursor }) => [records[0]!.value, cursor]));
}

function inOnGained(client: Client, cursor: string, options: Partial<GroupSubscribeOptions> = {}): Letters {
  const subscription = logOf(client).subscribe({
    group: 'sink',
    onGained: (): void => subscription.seek(cursor),
    ...options,
  });
  return subscription;
}

async function sought(subscription: Letters, cursor: string, isStarted: boolean): Promise<Letters> {
  if (isStarted) await subscription.started();
  subscription.seek(cursor);
  return subscription;
}

const WAYS: Record<string, (client: Client, cursor: string) => Letters | Promise<Letters>> = {
  'in onGained': inOnGained,
  'before joining': (client, cursor) => sought(logOf(client).subscribe({ group: 'sink' }), cursor, false),
  'after joining': (client, cursor) => sought(logOf(client).subscribe({ group: 'sink' }), cursor, true),
  'before the start, without a group': (client, cursor) => sought(logOf(client).subscribe(), cursor, false),
  'after the start, without a group': (client, cursor) => sought(logOf(client).subscribe(), cursor, true),
};

async function sceneWith(letters: string, partitions = 1): Promise<Scene> {
  const scene = await Scene.start();
  onTestFinished(() => scene[Symbol.asyncDispose]());
  await scene.source.admin.createTopic({ name: 'log', partitions });
  await append(scene.source, letters);
  return scene;
}

describe.for(Object.entries(WAYS))('a seek to a cursor %s', ([, open]) => {
  const resume = async (client: Client, cursor: string) => outcomeOf(await open(client, cursor));

  test('fails beyond the fork of a restore, and continues before it', async () => {
    const scene = await sceneWith('ab');
    const { source, target } = scene;
    await scene.save();
    await append(source, 'cd');
    const cursors = await cursorsOf(source);
    await scene.restore();
    await append(target, 'wxyz');
    const { letters, error } = await resume(target, cursors.d!);
    expect(letters).toBe('');
    expect(error).toMatchObject({ code: 'STALE_TOKEN', details: { partition: 0, offset: 4, resumeOffset: 2 } });
    expect(await resume(target, error!.details.resumeFrom!)).toEqual({ letters: 'wxyz' });
    expect(await resume(target, cursors.a!)).toEqual({ letters: 'bwxyz' });
  });

  test('fails in a recreated topic', async () => {
    const { source } = await sceneWith('ab');
    const cursors = await cursorsOf(source);
    await source.admin.deleteTopic('log');
    await source.admin.createTopic({ name: 'log' });
    await append(source, 'wxyz');
    const { letters, error } = await resume(source, cursors.a!);
    expect([letters, error?.code, error?.details.resumeFrom]).toEqual(['', 'STALE_TOKEN', undefined]);
  });

  test('fails if a restore has removed its partition', async () => {
    const scene = await sceneWith('ab');
    await scene.save();
    await scene.source.admin.setPartitions('log', 2);
    await append(scene.source, 'g', 1);
    const { a, g } = await cursorsOf(scene.source);
    await scene.restore();
    warnings();
    const outcome = await resume(scene.target, `${a}~${g}`);
    expect(outcome).toMatchObject({ letters: '', error: { code: 'STALE_TOKEN', details: { partition: 1 } } });
  });

  test('fails if its next record was trimmed', async () => {
    const { source } = await sceneWith('abcd');
    const cursors = await cursorsOf(source);
    await source.admin.trim('log', 2);
    const trimmed = { letters: '', error: { code: 'TRIMMED', details: { earliest: 2 } } };
    expect(await resume(source, cursors.a!)).toMatchObject(trimmed);
    expect(await resume(source, cursors.b!)).toEqual({ letters: 'cd' });
  });

  test('leaves the partitions alone that the cursor omits', async () => {
    const { source } = await sceneWith('abc', 2);
    await append(source, 'gh', 1);
    const { letters } = await resume(source, (await cursorsOf(source)).b!);
    expect([...letters].sort().join('')).toBe('cgh');
  });
});

/** Captures the warnings of seeks until the end of the test. */
function warnings(): () => string[] {
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  return () => write.mock.calls.map(([line]) => String(line)).filter((line) => line.includes('seek() did nothing'));
}

test('a cursor does not rewind a partition that it omits, or that the call does not name', async () => {
  const { source } = await sceneWith('abc', 2);
  await append(source, 'ghi', 1);
  const { a, g } = await cursorsOf(source);
  for (const [cursor, partition] of [[a], [`${a}~${g}`, 0]] as const) {
    for (const options of [{}, { group: `group-${partition}` }]) {
      const subscription = logOf(source).subscribe({ from: 'latest', ...options });
      await subscription.started();
      subscription.seek(cursor!, partition);
      expect(await outcomeOf(subscription)).toEqual({ letters: 'bc' });
    }
  }
});

test('a cursor applies to an added partition that the subscription has not found yet', async () => {
  const { source, eu } = await sceneWith('a');
  const subscription = logOf(eu.client()).subscribe();
  await subscription.started();
  await source.admin.setPartitions('log', 2);
  await append(source, 'gh', 1);
  const [, , term, lineage] = subscription.cursor!.split('.');
  expect([...subscription.position.keys()]).toEqual([0]);
  subscription.seek(`1.1.${term}.${lineage}`);
  expect(await outcomeOf(subscription)).toEqual({ letters: 'ah' });
});

test('the cursor of a partition that another consumer owns moves nothing, and warns', async () => {
  const { source, eu } = await sceneWith('ab', 2);
  await append(source, 'gh', 1);
  const cursors = await cursorsOf(source);
  const [first, second] = [eu.client(), eu.client()].map((client) => logOf(client).subscribe({ group: 'sink' }));
  await sleep(2_000);
  const [own] = first!.partitions;
  const written = warnings();
  first!.seek(own === 0 ? cursors.g! : cursors.a!);
  expect(written()).toEqual([expect.stringContaining(`does not own partition ${1 - own!}`)]);
  expect(() => first!.cursorAfter({ partition: 1 - own!, offset: 0 })).toThrow(/does not own/);
  const outcomes = await Promise.all([first!, second!].map(outcomeOf));
  expect([...outcomes.map(({ letters }) => letters).join('')].sort().join('')).toBe('abgh');
});

test("a cursor replaces the group's position, also one beyond a fork", async () => {
  const { source } = await sceneWith('abc');
  const { a } = await cursorsOf(source);
  const term = Number(a!.split('.')[2]) + 1;
  await source.admin.savePositions('sink', [{ topic: 'log', partition: 0, next: 2, term }]);
  expect((await outcomeOf(logOf(source).subscribe({ group: 'sink' }))).error?.code).toBe('STALE_TOKEN');
  expect(await outcomeOf(inOnGained(source, a!))).toEqual({ letters: 'bc' });
});

test('a failed seek saves no position', async () => {
  const { source, target } = await sceneWith('abc');
  await target.admin.createTopic({ name: 'log' });
  await append(target, 'wxyz');
  await target.admin.savePositions('sink', [{ topic: 'log', partition: 0, next: 1 }]);
  expect((await outcomeOf(inOnGained(target, (await cursorsOf(source)).c!))).error?.code).toBe('STALE_TOKEN');
  expect(await outcomeOf(logOf(target).subscribe({ group: 'sink' }))).toEqual({ letters: 'xyz' });
});

test('malformed text and a cursor without the named partition are refused, and move nothing', async () => {
  const { source } = await sceneWith('ab', 2);
  const { a } = await cursorsOf(source);
  const invalid = expect.objectContaining({ code: 'INVALID' });
  for (const subscription of [logOf(source).subscribe(), logOf(source).subscribe({ group: 'sink' })]) {
    await subscription.started();
    for (const text of ['', '1', 'Earliest', '0.1.1', `${a}~`, `${a}~${a}`, ` ${a}`, undefined, null]) {
      expect(() => subscription.seek(text as string)).toThrow(invalid);
    }
    expect(() => subscription.seek(a!, 1)).toThrow(invalid);
    expect(await outcomeOf(subscription)).toEqual({ letters: 'ab' });
  }
});

test('run(), batches() and cursorAfter() give the same cursors, which can be cloned', async () => {
  const { source } = await sceneWith('abc', 2);
  await append(source, 'gh', 1);
  const expected = await cursorsOf(source);
  const ofRun: Record<string, string> = {};
  const running = logOf(source).subscribe({ group: 'run' });
  const done = running.run(
    ({ signal: _, ...batch }) => {
      ofRun[batch.records[0]!.value] = structuredClone(batch).cursor;
    },
    { maxRecords: 1 },
  );
  await Promise.all([done, running.caughtUp().then(() => running.drain())]);
  const ofLoop: Record<string, string> = {};
  const looping = logOf(source).subscribe({ group: 'loop' });
  for await (const record of looping) {
    ofLoop[record.value] = looping.cursorAfter(record);
    if (Object.keys(ofLoop).length < 5) continue;
    looping.seek('latest');
    expect(() => looping.cursorAfter(record)).toThrow(expect.objectContaining({ code: 'INVALID' }));
    break;
  }
  expect([ofRun, ofLoop]).toEqual([expected, expected]);
});

test('during a drain, only the running batch can seek, and the group follows', async () => {
  const { source } = await sceneWith('abc', 2);
  const { a } = await cursorsOf(source);
  const subscription = logOf(source).subscribe({ group: 'sink' });
  const closed = expect.objectContaining({ code: 'CLOSED' });
  const handler = vi.fn(() => {
    void subscription.drain();
    expect(() => subscription.seek('earliest')).toThrow(closed);
    expect(() => subscription.seek('earliest', 1)).toThrow(closed);
    subscription.seek(a!);
  });
  await subscription.run(handler);
  expect(handler).toHaveReturnedTimes(1);
  expect(() => subscription.seek(a!)).toThrow(closed);
  expect(await outcomeOf(logOf(source).subscribe({ group: 'sink' }))).toEqual({ letters: 'bc' });
});

test('the buffered batches keep their cursors while the subscription passes a trim', async () => {
  const { source, eu } = await sceneWith('a');
  for (let at = 0; at < 20; at++) await append(source, 'x'.repeat(1_000));
  const subscription = logOf(eu.client()).subscribe({ to: 'tail', onTrimmed: 'earliest', maxBufferedBytes: 65_536 });
  await sleep(1_000);
  await source.admin.trim('log', 20_000);
  let count = 0;
  for await (const { nextOffset, cursor } of subscription.batches({ maxRecords: 10 })) {
    expect(cursor).toMatch(`0.${nextOffset}.`);
    count++;
    await tick();
  }
  expect(count).toBeLessThan(2_000);
});
