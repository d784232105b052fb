/** Applications that return to the first cluster without their records get higher tokens, and are warned of offsets. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type Client, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { setDemotion } from '../../../src/tools/copy/demotion.ts';
import { demotedIn, reinstate, reinstateUnchecked } from '../../../src/tools/mirror/reinstatement.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { copy, intercepted, Mirror, QUICK, Region, until } from './support.ts';

const SILENT = { log: () => undefined, warn: () => undefined };
const REUSED = 'New records reuse the offsets of lost records';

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

/** @returns the offset of the record. */
async function append({ client }: Region, value: string): Promise<number> {
  return (await client.topic('orders', utf8).stream('account').append(value)).offset!;
}

async function flagsOf(): Promise<readonly string[]> {
  await using mirror = new Mirror(eu, us);
  return await mirror.flags();
}

/** @returns the warnings. */
async function force(source: Client = eu.client): Promise<string> {
  return (await reinstateUnchecked(source, await demotedIn(eu.client, ['*']))).join('\n');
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
  let cursor: string;
  let token: number;

  beforeEach(async () => {
    await using _mirror = new Mirror(eu, us);
    await switchOver({ ...bothSides(), intervals: QUICK, topics: ['*'], timeoutMs: 30_000 });
    await append(us, 'lost');
    cursor = (await us.client.topic('orders').read({ partition: 0 })).cursor!;
    token = await us.lockToken();
  });

  async function expectContinued(): Promise<void> {
    expect(await append(eu, 'new')).toBe(2);
    await append(eu, 'newer');
    const orders = eu.client.topic('orders', utf8);
    await expect(orders.read({ partition: 0, from: cursor })).rejects.toMatchObject({ code: 'STALE_TOKEN' });
    expect(await eu.lockToken()).toBeGreaterThan(token);
  }

  async function reinstateAndCopy(): Promise<void> {
    await reinstate(bothSides(), await demotedIn(eu.client, ['*']));
    await expectContinued();
    await copy(eu, us, ['orders']);
    expect(await us.values('orders')).toEqual(['a0', 'a1', 'new', 'newer']);
  }

  test('by an undo raises the tokens, and warns that offsets are reused', async () => {
    {
      await using mirror = new Mirror(eu, us);
      await mirror.logged(REUSED);
    }
    {
      await using mirror = new Mirror(eu, us, { discarded: await flagsOf() });
      await mirror.logged('is a copy again: run mirror reinstate');
    }
    await reinstateAndCopy();
  });

  test('by an undo that keeps failing still raises the tokens', async () => {
    const discarded = await flagsOf();
    let failures = 0;
    const target = (client: Client): Client =>
      intercepted(client, (method, _, call) =>
        method === 'setMirror' && ++failures <= 3 ? Promise.reject(new LogError('TIMEOUT')) : call(),
      );
    await copy(eu, us, ['orders'], { discarded, target });
    await reinstateAndCopy();
  });

  test('by an undo leaves the target writable if the caller is no administrator of the source', async () => {
    await using mirror = new Mirror(eu, us, { discarded: await flagsOf(), source: withoutAdmin });
    await mirror.logged('an administrator of the source');
    await append(us, 'accepted');
  });

  test('by a forced reinstatement raises the tokens before it opens the topic', async () => {
    const source = intercepted(eu.client, (_, [operation], call) =>
      operation === 'raiseFencingTokens' ? Promise.reject(new LogError('TIMEOUT')) : call(),
    );
    await expect(force(source)).rejects.toMatchObject({ code: 'TIMEOUT' });
    await expect(append(eu, 'early')).rejects.toMatchObject({ code: 'FORBIDDEN' });
    expect(await force()).toContain(REUSED);
    await expectContinued();
  });

  test('by a forced reinstatement lets the queues and other copies of the source continue', async () => {
    await using third = await Region.start();
    await using mirror = new Mirror(eu, third);
    await mirror.round('orders');
    await eu.admin.ensureQueue({ topic: 'orders', name: 'ship', deadLetters: false, from: 'earliest' });
    await force();
    await expectContinued();
    expect(await eu.work('orders', 'ship', 4)).toEqual(['a0', 'a1', 'new', 'newer']);
    await until('the copy', async () => (await third.values('orders')).join() === 'a0,a1,new,newer');
  });
});

test('giving up the promotion of a lagging copy keeps the offsets of a demoted source', async () => {
  await copy(eu, us, ['orders']);
  await append(eu, 'a2');
  await demote();
  await us.promote();
  await append(us, 'lost');
  const { cursor } = await us.client.topic('orders').read({ partition: 0 });
  const token = await us.lockToken();
  {
    await using mirror = new Mirror(eu, us);
    await mirror.logged(REUSED);
    // No application can return to a demoted topic.
    expect(mirror.log).not.toContain('lower fencing tokens');
  }
  await using mirror = new Mirror(eu, us, { discarded: await flagsOf() });
  await mirror.logged('is a copy again: run mirror reinstate');
  await reinstate(bothSides(), await demotedIn(eu.client, ['*']));
  expect(await append(eu, 'a3')).toBe(3);
  const read = eu.client.topic('orders').read({ partition: 0, from: cursor! });
  await expect(read).rejects.toMatchObject({ code: 'STALE_TOKEN' });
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

test('giving up a promotion without records of its own does not warn of offsets', async () => {
  await copy(eu, us, ['orders']);
  await us.promote();
  await using mirror = new Mirror(eu, us);
  await mirror.flags();
  expect(mirror.log).not.toContain(REUSED);
});

test('a reinstatement after a dead restore keeps offsets and tokens', async () => {
  await setDemotion(eu.client, await eu.admin.describeTopic('orders'), { reason: 'restore', clusterId: 'us' });
  expect(await force()).toBe('');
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
      await mirror.logged(REUSED);
      await mirror.logged('return to the source before this undo can get lower fencing tokens');
    }
    await using mirror = new Mirror(eu, us, { discarded: await flagsOf() });
    await mirror.logged('is a copy again: start');
    expect(await eu.lockToken()).toBeGreaterThan(token);
    expect(await append(eu, 'a2')).toBe(2);
  },
);
