/** Applications that return to the first cluster without their records are not deceived by its offsets or tokens. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type Client, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { setDemotion, skipOffsets } from '../../../src/tools/copy/demotion.ts';
import { demotedIn, reinstate, reinstateUnchecked } from '../../../src/tools/mirror/reinstatement.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { atOldLevel, copy, Death, intercepted, Mirror, QUICK, Region, until, withoutDemotions } from './support.ts';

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

  test.for([
    ['must skip the offsets', { source: withoutDemotions }],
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

test('a skip starts no timeline if the topic is reinstated before it', async () => {
  await setDemotion(eu.client, await eu.admin.describeTopic('orders'), { reason: 'switch', clusterId: 'us' });
  const demoted = await eu.admin.describeTopic('orders');
  await setDemotion(eu.client, demoted, undefined);
  await expect(skipOffsets(eu.client, demoted)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  expect(await append(eu, 'a2')).toBe(2);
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
    }
    await using mirror = new Mirror(eu, us, { discarded: await flagsOf() });
    await mirror.logged('is a copy again: start');
    expect(await eu.lockToken()).toBeGreaterThan(token);
    expect(await append(eu, 'a2')).toBe(2);
  },
);
