/** Applications that return to the first cluster without their records are not deceived by its offsets or tokens. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type Client, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { SKIPPED_MIN } from '../../../src/protocol/lost-offsets.ts';
import { setDemotion, skipOffsets } from '../../../src/tools/copy/demotion.ts';
import { demotedIn, reinstate, reinstateUnchecked } from '../../../src/tools/mirror/reinstatement.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { atOldLevel, copy, Death, intercepted, Mirror, QUICK, Region, until } from './support.ts';

const SILENT = { info: () => undefined, log: () => undefined, warn: () => undefined };

let eu: Region;
let us: Region;

beforeEach(async () => {
  eu = await Region.start();
  us = await Region.start();
  await eu.admin.createTopic({ name: 'orders', streams: true });
  await append(eu, 'a0');
  await append(eu, 'a1');
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

/** @returns the offset of the record, which is the new version of its stream. */
async function append({ client }: Region, value: string, ifVersion?: number): Promise<number> {
  return (await client.topic('orders', utf8).stream('account').append(value, { ifVersion })).offset!;
}

async function flagsOf(): Promise<readonly string[]> {
  await using mirror = new Mirror(eu, us);
  return await mirror.flags();
}

async function force(source: Client = eu.client, keepsOffsets = false): Promise<void> {
  await reinstateUnchecked(source, await demotedIn(eu.client, ['*']), keepsOffsets, SILENT);
}

/** A client with the documented permissions of a mirror, which lack `admin`. */
function withoutAdmin(client: Client): Client {
  return intercepted(client, (_, [operation], call) =>
    operation === 'raiseFencingTokens' ? Promise.reject(new LogError('FORBIDDEN')) : call(),
  );
}

/** Leaves the source as a switch does that is killed after its demotion. */
async function demote(): Promise<void> {
  const { clusterId } = await us.admin.cluster();
  await setDemotion(eu.client, await eu.admin.describeTopic('orders'), { reason: 'switch', clusterId: clusterId! });
}

function bothSides(): Parameters<typeof reinstate>[0] & typeof SILENT {
  return { env: nodePlatform, source: eu.client, target: us.client, ...SILENT };
}

describe('giving up a switch', () => {
  let version: number;
  let token: number;

  beforeEach(async () => {
    await using _mirror = new Mirror(eu, us);
    await switchOver({ ...bothSides(), intervals: QUICK, topics: ['*'], timeoutMs: 30_000 });
    await append(us, 'lost');
    version = await append(us, 'lost too');
    token = await us.lockToken();
  });

  async function expectSkipped(): Promise<void> {
    expect(await append(eu, 'new')).toBeGreaterThan(version);
    await append(eu, 'newer');
    await expect(append(eu, 'stale', version)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
    const orders = eu.client.topic('orders', utf8);
    await expect(orders.read({ partition: 0, from: { offset: version + 1 } })).rejects.toMatchObject({
      code: 'STALE_TOKEN',
      details: { resumeOffset: 2 },
    });
    expect((await orders.read({ partition: 0, from: { timestamp: 1 } })).records[0]!.value).toBe('a0');
    expect(await eu.lockToken()).toBeGreaterThan(token);
  }

  async function reinstateAndCopy(): Promise<void> {
    await reinstate(bothSides(), await demotedIn(eu.client, ['*']));
    await expectSkipped();
    await copy(eu, us, ['orders']);
    expect(await us.values('orders')).toEqual(['a0', 'a1', 'new', 'newer']);
  }

  test('by an undo skips the offsets of the target', async () => {
    {
      await using mirror = new Mirror(eu, us);
      await mirror.logged('14 digits');
    }
    expect((await eu.admin.describeTopic('orders')).timelines).toBeUndefined();
    {
      await using mirror = new Mirror(eu, us, { discarded: await flagsOf() });
      await mirror.logged('is a copy again: run mirror reinstate');
    }
    await reinstateAndCopy();
  });

  test('by an undo that keeps failing starts one timeline', async () => {
    const discarded = await flagsOf();
    let failures = 0;
    const target = (client: Client): Client =>
      intercepted(client, (method, _, call) =>
        method === 'setMirror' && ++failures <= 3 ? Promise.reject(new LogError('TIMEOUT')) : call(),
      );
    await copy(eu, us, ['orders'], { discarded, target });
    expect((await eu.admin.describeTopic('orders')).timelines).toHaveLength(2);
    await reinstateAndCopy();
  });

  test('by an undo raises the tokens, although an earlier attempt has skipped the offsets', async () => {
    await skipOffsets(eu.client, await eu.admin.describeTopic('orders'));
    const discarded = await flagsOf();
    await us.admin.run('raiseFencingTokens', {});
    token = await us.lockToken();
    await copy(eu, us, ['orders'], { discarded });
    expect((await eu.admin.describeTopic('orders')).timelines).toHaveLength(2);
    await reinstateAndCopy();
  });

  test.for([
    ['an administrator of the source', { source: withoutAdmin }],
    ['level 17 in both clusters', { source: atOldLevel }],
    ['level 17 in both clusters', { target: atOldLevel }],
  ] as const)('by an undo leaves the target writable if it is refused: %s', async ([reason, options]) => {
    await using mirror = new Mirror(eu, us, { discarded: await flagsOf(), ...options });
    await mirror.logged(reason);
    await append(us, 'accepted');
  });

  test('by a forced reinstatement skips the offsets of the target, also after a crash', async () => {
    await expect(force(new Death(1).of(eu.client))).rejects.toThrow('killed');
    await expect(append(eu, 'early')).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await force();
    await expectSkipped();
  });

  test('by a forced reinstatement lets the queues and other copies of the source continue', async () => {
    await using third = await Region.start();
    await using mirror = new Mirror(eu, third);
    await mirror.round('orders');
    await eu.admin.ensureQueue({ topic: 'orders', name: 'ship', deadLetters: false, from: 'earliest' });
    await force();
    await expectSkipped();
    expect(await eu.work('orders', 'ship', 4)).toEqual(['a0', 'a1', 'new', 'newer']);
    await until('the copy', async () => (await third.values('orders')).join() === 'a0,a1,new,newer');
  });

  test('by a forced reinstatement needs --keep-offsets below feature level 17', async () => {
    await expect(force(atOldLevel(eu.client))).rejects.toThrow('--keep-offsets');
    await force(atOldLevel(eu.client), true);
    expect(await append(eu, 'new')).toBe(2);
  });
});

describe('a forced reinstatement, if the copy was never promoted,', () => {
  let delayedId: string;

  beforeEach(async () => {
    await eu.admin.createTopic({ name: 'mail' });
    await eu.append('mail', 'm0');
    delayedId = await eu.appendLater('mail', 'reminder');
    await eu.admin.ensureQueue({ topic: 'mail', name: 'send', deadLetters: false, from: 'earliest' });
    await copy(eu, us, ['mail']);
    await setDemotion(eu.client, await eu.admin.describeTopic('mail'), { reason: 'switch', clusterId: 'us' });
    await force();
  });

  async function expectStateKept(): Promise<void> {
    await us.promote(['mail']);
    expect(await us.delayedIds('mail')).toEqual([delayedId]);
    expect(await us.queues('mail')).toEqual(['send']);
  }

  test('keeps the state of the copy until the next round', async () => {
    await eu.append('mail', 'm1');
    {
      const source = (client: Client): Client =>
        intercepted(client, (method, [operation], call) =>
          /^export/.test(method === 'run' ? String(operation) : method)
            ? Promise.reject(new LogError('TIMEOUT'))
            : call(),
        );
      await using _mirror = new Mirror(eu, us, { source });
      await until('the new record', async () => (await us.values('mail')).join() === 'm0,m1');
    }
    await expectStateKept();
  });

  test('leaves the copy as it is below feature level 17', async () => {
    {
      await using mirror = new Mirror(eu, us, { target: atOldLevel });
      await mirror.logged('The target needs feature level 17');
    }
    await expectStateKept();
  });
});

test('giving up the promotion of a lagging copy keeps the offsets of a demoted source', async () => {
  await copy(eu, us, ['orders']);
  await append(eu, 'a2');
  await demote();
  await us.promote();
  const saved = (await append(us, 'lost')) + 1;
  const token = await us.lockToken();
  {
    await using mirror = new Mirror(eu, us);
    await mirror.logged('reset each reader that has saved an offset of the target');
    // No application can return to a demoted topic.
    expect(mirror.log).not.toContain('lower fencing tokens');
  }
  await using mirror = new Mirror(eu, us, { discarded: await flagsOf() });
  await mirror.logged('is a copy again: run mirror reinstate');
  await reinstate(bothSides(), await demotedIn(eu.client, ['*']));
  expect(await append(eu, 'a3')).toBe(3);
  const read = eu.client.topic('orders').read({ partition: 0, from: { offset: saved } });
  await expect(read).rejects.toMatchObject({ code: 'OUT_OF_RANGE' });
  expect(await eu.lockToken()).toBeGreaterThan(token);
});

test.for([
  ['a mirror', withoutAdmin],
  ['an administrator', (client: Client) => client],
] as const)('%s takes over a restored topic that was never written, and keeps the tokens', async ([, source]) => {
  await copy(eu, us, ['orders']);
  await us.admin.promoteTopic('orders', { forgetSource: true });
  await append(eu, 'a2');
  await copy(eu, us, ['orders'], { source });
  expect(await us.values('orders')).toEqual(['a0', 'a1', 'a2']);
  expect(await eu.lockToken()).toBeLessThan(1_000);
});

test('a skip starts no timeline if the topic is reinstated before it', async () => {
  await setDemotion(eu.client, await eu.admin.describeTopic('orders'), { reason: 'switch', clusterId: 'us' });
  const demoted = await eu.admin.describeTopic('orders');
  await setDemotion(eu.client, demoted, undefined);
  await expect(skipOffsets(eu.client, demoted)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  expect(await append(eu, 'a2')).toBe(2);
});

test('a repeated skip stays at the clock, so that two later restores get different offsets', async () => {
  await demote();
  const demoted = await eu.admin.describeTopic('orders');
  for (let count = 0; count < 2; count += 1) await skipOffsets(eu.client, demoted);
  const [, first, second] = (await eu.admin.describeTopic('orders')).timelines!;
  const skipped = second!.resumesAt! - first!.resumesAt!;
  expect(skipped).toBeGreaterThanOrEqual(SKIPPED_MIN);
  expect(skipped).toBeLessThan(2 ** 32);
});

test('a reinstatement after a dead restore keeps offsets and tokens', async () => {
  await setDemotion(eu.client, await eu.admin.describeTopic('orders'), { reason: 'restore', clusterId: 'us' });
  await force();
  expect(await append(eu, 'a2')).toBe(2);
  expect(await eu.lockToken()).toBeLessThan(1_000);
});

test.for([
  ['promotion', false],
  ['restore', true],
] as const)(
  'giving up a %s raises the tokens of a live source, and warns of saved offsets',
  async ([, forgetSource]) => {
    await copy(eu, us, ['orders']);
    await us.admin.promoteTopic('orders', { forgetSource });
    await append(us, 'lost');
    const token = await us.lockToken();
    {
      await using mirror = new Mirror(eu, us);
      await mirror.logged('reset each reader that has saved an offset of the target');
      await mirror.logged('return to the source before this undo can get lower fencing tokens');
    }
    await using mirror = new Mirror(eu, us, { discarded: await flagsOf() });
    await mirror.logged('is a copy again: start');
    expect(await eu.lockToken()).toBeGreaterThan(token);
    expect(await append(eu, 'a2')).toBe(2);
  },
);
