/** Backups and mirrors of a topic with many quiet partitions, whose last records are only in a failing store. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { MirrorState, stateRows } from '../../src/tools/mirror/state.ts';
import { logdrive } from '../support/command.ts';
import { copy, Mirror, until } from '../tools/mirror/support.ts';
import { idOf } from './support/copies.ts';
import { Outage } from './support/outage.ts';

const TOPIC = 'wide';
/** This exceeds the reads that a client has in flight, and the partitions that a backup checks concurrently. */
const PARTITIONS = 36;
/** The default of the commands. */
const TIMEOUT_MS = 10_000;

async function appendToEach({ eu }: Outage): Promise<void> {
  const { partitions } = await eu.admin.describeTopic(TOPIC);
  for (const { partition } of partitions) await eu.client.topic(TOPIC, utf8).append({ value: 'record', partition });
}

async function startWide(partitions: number): Promise<Outage> {
  const outage = await Outage.start();
  await outage.eu.admin.createTopic({ name: TOPIC, partitions });
  await appendToEach(outage);
  return outage;
}

async function evict({ eu }: Outage): Promise<void> {
  await eu.admin.setArchive(TOPIC, { localMs: 1 });
  await until('the evictions', async () => {
    await sleep(1_000);
    const { partitions } = await eu.admin.describeTopic(TOPIC);
    return partitions.every(({ archived, tail }) => archived?.firstLocalOffset === tail);
  });
  await sleep(3_000);
}

test.each([1, PARTITIONS])('an increment of %i partitions waits one timeout for every twelve', async (partitions) => {
  await using outage = await startWide(partitions);
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-wide-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const save = () => logdrive(['snapshot', 'save', `${folder}/`, '-s', outage.eu.url]);
  expect((await save()).code).toBe(0);
  await evict(outage);
  outage.fault = 'hangs';
  await appendToEach(outage);
  const startMs = Date.now();
  const { code, stderr } = await save();
  expect(code, stderr).toBe(0);
  expect(stderr.match(/was not checked for a fork/g)).toHaveLength(partitions);
  expect(Date.now() - startMs).toBeLessThan((Math.ceil(partitions / 12) + 0.5) * TIMEOUT_MS);
});

test('a restarted mirror waits once for its checks, and then copies at its usual pace', async () => {
  await using outage = await startWide(PARTITIONS);
  const { eu, us } = outage;
  const options = { pollMs: 200, requestTimeoutMs: TIMEOUT_MS };
  {
    await using mirror = new Mirror(eu, us, options);
    await mirror.round(TOPIC);
  }
  await evict(outage);
  outage.fault = 'hangs';
  await appendToEach(outage);
  const tails = async () => new Set((await us.admin.describeTopic(TOPIC)).partitions.map(({ tail }) => tail));
  await using _mirror = new Mirror(eu, us, options);
  await sleep((PARTITIONS / 12 + 2) * TIMEOUT_MS);
  expect(await tails()).toEqual(new Set([2]));
  await appendToEach(outage);
  await sleep(TIMEOUT_MS / 2);
  expect(await tails()).toEqual(new Set([3]));
});

test('a switch after the outage finds a fork that the mirror has not checked again yet', async () => {
  await using outage = await startWide(PARTITIONS);
  const { eu, us } = outage;
  const options = { pollMs: 200, requestTimeoutMs: TIMEOUT_MS, topics: [TOPIC] };
  const forked = PARTITIONS / 2;
  await outage.elect();
  await eu.client.topic(TOPIC, utf8).append({ value: 'in a later term', partition: forked });
  const { term } = await eu.client.topic(TOPIC).tail(forked);
  {
    await using mirror = new Mirror(eu, us, options);
    await mirror.round(TOPIC);
  }
  // This is how the copy looks after the source was set back, and has reused the last offset.
  await new MirrorState(stateRows(us.client), await idOf(eu.client)).setTerm(TOPIC, forked, term - 1);
  await evict(outage);
  await outage.elect();
  outage.fault = 'refuses';
  await using mirror = new Mirror(eu, us, options);
  await sleep((PARTITIONS / 12 + 2) * TIMEOUT_MS);
  await mirror.round(TOPIC);

  outage.fault = undefined;
  outage.latencyMs = 200;
  await sleep(2_000);
  const { code, stderr } = await logdrive(['mirror', 'switch', '--from', eu.url, '--to', us.url, '-t', TOPIC]);
  expect(code, stderr).toBe(2);
  expect(stderr).toContain(`Nothing was promoted. Partition ${forked} of topic "${TOPIC}" has records that its source`);
  await appendToEach(outage);
});

test('a promotion does not wait for a store that has the last record of each partition', async () => {
  await using outage = await startWide(PARTITIONS);
  const { eu, us } = outage;
  await evict(outage);
  await copy(eu, us, [TOPIC], { pollMs: 200, topics: [TOPIC] });
  await until('the evictions in the target', async () => {
    await sleep(1_000);
    const { partitions } = await us.admin.describeTopic(TOPIC);
    return partitions.every(({ archived }) => archived?.firstLocalOffset === 1);
  });
  await us.broker.kill('leader');
  await us.broker.restart();
  outage.fault = 'hangs';
  await sleep(TIMEOUT_MS);
  const startMs = Date.now();
  const { code, stderr } = await logdrive(['mirror', 'promote', '--to', us.url, '-t', TOPIC]);
  expect(code, stderr).toBe(0);
  expect(Date.now() - startMs).toBeLessThan(TIMEOUT_MS);
});
