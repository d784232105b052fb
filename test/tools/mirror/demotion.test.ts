/** A switch and a failback demote the old source, and leave a topic that is still in use writable. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type Client, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { type Switched, type SwitchParts, switchOver } from '../../../src/tools/mirror/switch.ts';
import { type Finished, logdrive } from '../../support/command.ts';
import { copy, Death, intercepted, Mirror, QUICK, Region, until, withoutDemotions } from './support.ts';

/** For mirrors that run for seconds. */
const SLOWLY = { pollMs: 250 };

let eu: Region;
let us: Region;
let lines: string[];

beforeEach(async () => {
  [eu, us, lines] = [await Region.start(), await Region.start(), []];
  await eu.admin.createTopic({ name: 'orders' });
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

function run(parts: Partial<SwitchParts> = {}): Promise<Switched> {
  const log = (line: string): void => void lines.push(line);
  const sides = { source: eu.client, target: us.client, topics: ['*'], timeoutMs: 5_000 };
  return switchOver({ env: nodePlatform, intervals: { ...QUICK, pollMs: 100 }, ...sides, log, warn: log, ...parts });
}

function reinstate(...flags: readonly string[]): Promise<Finished> {
  return logdrive(['mirror', 'reinstate', '--from', eu.url, ...flags]);
}

async function demotionIn({ admin }: Region): Promise<string | undefined> {
  return (await admin.describeTopic('orders')).demotion?.reason;
}

async function prepare(topic = 'orders'): Promise<{ readonly id: string; commit(): Promise<unknown> }> {
  const { outbox, id } = await eu.admin.run('prepare', { outbox: 'shop', records: [{ topic, value: 'paid' }] });
  return { id, commit: () => eu.admin.run('decide', { outbox, id, verdict: 'commit' }) };
}

/** Sets a reminder for every 50 ms of the next 10 s. @returns their values. */
async function remindSteadily(): Promise<readonly string[]> {
  const values = Array.from({ length: 200 }, (_, at) => String(at));
  const topic = eu.client.topic('orders', utf8);
  for (const value of values) await topic.appendLater({ value }, { afterMs: 50 * Number(value) });
  return values;
}

/** A client that runs `act` before its first call of a method or operation. */
function preceding(name: string, client: Client, act: () => Promise<unknown>): Client {
  let acted: Promise<unknown> | undefined;
  return intercepted(client, async (method, [operation], call) => {
    if (method === name || operation === name) acted ??= act();
    await acted;
    return await call();
  });
}

describe('a switch', () => {
  test('keeps every record that a forgotten producer got acknowledged', async () => {
    await using _mirror = new Mirror(eu, us);
    const [values, ids] = [[] as string[], [] as string[]];
    const produce = async (): Promise<never> => {
      for (; ; await sleep(5)) {
        await eu.append('orders', `${values.length}`);
        values.push(`${values.length}`);
        ids.push(await eu.appendLater('orders', 'later'));
      }
    };
    const refused = expect(produce()).rejects.toThrow('was demoted by a switch');
    expect(await run({ intervals: QUICK })).toMatchObject({ missed: [], changed: [] });
    await refused;
    expect(ids.length).toBeGreaterThan(0);
    expect([await us.values('orders'), await us.delayedIds('orders')]).toEqual([values, ids.sort()]);
  });

  test('delivers steady reminders once, there and back, without copying the topic again', async () => {
    const { id } = await eu.admin.describeTopic('orders');
    const values = await remindSteadily();
    await using _mirror = new Mirror(eu, us, SLOWLY);
    await run();
    await sleep(1_000);
    await using _back = new Mirror(us, eu, SLOWLY);
    await run({ source: us.client, target: eu.client });
    expect((await eu.values('orders')).length).toBeLessThan(values.length);
    await sleep(12_000);
    expect([await eu.values('orders'), (await eu.admin.describeTopic('orders')).id]).toEqual([values, id]);
  });

  test('waits for a verdict, and delivers the committed record once, there and back', async () => {
    await eu.admin.createTopic({ name: 'other' });
    await prepare('other');
    const prepared = await prepare();
    await using _mirror = new Mirror(eu, us, SLOWLY);
    const switched = run({ topics: ['orders'] });
    await until('the demotion', () => demotionIn(eu));
    await sleep(2_000);
    await prepared.commit();
    await switched;
    await until('the record', async () => (await us.values('orders')).length > 0);
    await using _back = new Mirror(us, eu, SLOWLY);
    await run({ source: us.client, target: eu.client });
    await sleep(3_000);
    expect(await eu.values('orders')).toEqual(['paid']);
  });

  test('reinstates its topics if it gives up', async () => {
    const { id } = await prepare();
    await using _mirror = new Mirror(eu, us, SLOWLY);
    await expect(run()).rejects.toThrow(`without a verdict, such as ${id}`);
    expect([lines.at(-1), await demotionIn(eu)]).toEqual(['reinstated 1 topic in the source', undefined]);
  });

  test('leaves its topics demoted if it gives up after somebody else has promoted them', async () => {
    await prepare();
    await using _mirror = new Mirror(eu, us, SLOWLY);
    await expect(run({ source: preceding('setDemotion', eu.client, () => us.promote()) })).rejects.toThrow('verdict');
    expect([lines.at(-1), await demotionIn(eu)]).toEqual([expect.stringContaining('stay demoted'), 'switch']);
  });

  test('demotes nothing without a running mirror', async () => {
    await copy(eu, us, ['orders']);
    await expect(run()).rejects.toMatchObject({ code: 'TIMEOUT' });
    expect((await eu.admin.describeTopic('orders')).demotionEpoch).toBeUndefined();
  });

  test('promotes nothing if its topics are reinstated before it has the lock', async () => {
    await using _mirror = new Mirror(eu, us);
    await using target = us.connect();
    const lock = target.lock.bind(target);
    target.lock = (name, options) => reinstate('--to', us.url).then(() => lock(name, options));
    await expect(run({ target })).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
    await expect(us.append('orders', 'a')).rejects.toThrow('is a mirror');
  });

  test.each(['added', 'canceled'])('reports a delayed record that is %s during the promotion', async (how) => {
    const id = await eu.appendLater('orders', 'first');
    await using _mirror = new Mirror(eu, us);
    const source = how === 'added' ? withoutDemotions(eu.client) : eu.client;
    const change = () => (how === 'added' ? eu.appendLater('orders', 'late') : eu.admin.cancelLater('orders', id));
    expect(await run({ source, target: preceding('promoteTopic', us.client, change) })).toMatchObject({
      changed: ['orders'],
    });
  });
});

describe('mirror reinstate', () => {
  beforeEach(async () => {
    await using _mirror = new Mirror(eu, us);
    await expect(run({ source: new Death(1).of(eu.client) })).rejects.toThrow('killed');
    expect(await demotionIn(eu)).toBe('switch');
  });

  test('makes the topics of a killed switch writable', async () => {
    const { code, stdout } = await reinstate('--to', us.url);
    expect([code, stdout.toString()]).toEqual([0, 'orders is reinstated: applications can write to it\n']);
    await eu.append('orders', 'a');
    expect(await eu.lockToken()).toBeLessThan(1_000);
    expect((await eu.client.topic('orders').tail(0)).offset).toBe(1);
  });

  test('warns with --force that offsets are reused, and raises the tokens', async () => {
    expect((await reinstate('--force')).stderr).toContain('New records reuse the offsets of lost records');
    await eu.append('orders', 'a');
    expect((await eu.client.topic('orders').tail(0)).offset).toBe(1);
    expect(await eu.lockToken()).toBeGreaterThan(1_000);
  });

  test.each(['fenced', 'promoted', 'deleted'])('needs --force if the copy was %s', async (fate) => {
    if (fate === 'deleted') await us.admin.deleteTopic('orders');
    else await us.admin.run('promoteTopic', { topic: 'orders', fenceOnly: fate === 'fenced' });
    expect((await reinstate('--to', us.url)).stderr).toContain('Nothing was reinstated');
    expect(await demotionIn(eu)).toBe('switch');
    expect([(await reinstate('--force')).code, await demotionIn(eu)]).toEqual([0, undefined]);
    expect(await eu.lockToken()).toBeGreaterThan(await us.lockToken());
  });
});

describe('a failback', () => {
  async function failOver(): Promise<void> {
    await copy(eu, us, ['orders']);
    await us.promote();
  }

  async function flagsAfter(discarded: readonly string[]): Promise<readonly string[]> {
    await using mirror = new Mirror(us, eu, { discarded });
    return await mirror.flags();
  }

  test('demotes a diverging topic only if a flag names the fork, and then prints flags that stay valid', async () => {
    await remindSteadily();
    await failOver();
    await sleep(200);
    const outdated = await flagsAfter(['orders/0:900-901']);
    expect((await eu.admin.describeTopic('orders')).demotionEpoch).toBeUndefined();
    await sleep(200);
    const discarded = await flagsAfter(outdated);
    expect(discarded).not.toEqual(outdated);
    expect(await demotionIn(eu)).toBe('failback');
    await sleep(200);
    await copy(us, eu, ['orders'], { discarded });
  });

  test('does not demote an unrelated topic because of an outdated flag', async () => {
    await us.admin.createTopic({ name: 'orders' });
    await eu.append('orders', 'a', 'b');
    expect([await flagsAfter(['orders/0:0-1']), await demotionIn(eu)]).toEqual([['orders/0:0-2'], undefined]);
  });

  test('reinstates a topic that got a record just before its demotion, even after a crash', async () => {
    await failOver();
    const death = new Death(1);
    const target = (client: Client): Client =>
      intercepted(client, async (_, [operation, fields], call) => {
        if (operation !== 'setDemotion') return await call();
        if (!death.hasHappened) await eu.append('orders', 'live');
        return await death.of(client).admin.run(operation, fields as never);
      });
    {
      await using _mirror = new Mirror(us, eu, { target });
      await until('the demotion', () => death.hasHappened && demotionIn(eu));
    }
    expect([await flagsAfter([]), await demotionIn(eu)]).toEqual([['orders/0:0-1'], undefined]);
  });

  test('asks before it deletes a topic that has prepared records', async () => {
    await failOver();
    await eu.append('orders', 'never copied');
    await prepare();
    const discarded = await flagsAfter(['orders/0:0-1']);
    expect(discarded).toEqual(['orders/0:0-1', expect.stringMatching(/^orders\/prepared:1-/)]);
    await copy(us, eu, ['orders'], { discarded });
  });

  test('keeps a record that is committed after its last check', async () => {
    await eu.appendLater('orders', 'later');
    await failOver();
    const { commit } = await prepare();
    await copy(us, eu, ['orders'], { target: (client) => preceding('discardLater', client, commit) });
    await eu.promote();
    await sleep(2_000);
    expect(await eu.values('orders')).toEqual(['paid']);
  });
});
