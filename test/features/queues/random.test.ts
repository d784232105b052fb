/** Random workers die or stall, while the leader changes or waits for its followers. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import {
  crc32cPortable,
  encodeRecordBatch,
  type JobList,
  type JobSettlement,
  type TakenRange,
} from '../../../src/protocol/index.ts';
import { THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { randomBelow } from '../../protocol/support/fuzz.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { leaderOf, take, withQueue } from './workers.ts';

afterEach(crashAll);

const RECORDS = 200;
const KEYS = 7;

type Below = (end: number) => number;

/** Takes jobs until it dies. One request settles what is done and takes more, also while another one waits. */
class RandomWorker {
  readonly #cluster: SimCluster;
  readonly #below: Below;
  readonly #id: string;
  readonly #places: number;
  /** By offset. */
  readonly #held = new Map<number, TakenRange>();
  #done: JobSettlement[] = [];
  #isSettling = false;
  #requests = 0;
  #isDead = false;
  #standsStillUntilMs = 0;

  constructor(cluster: SimCluster, below: Below, id: string) {
    this.#cluster = cluster;
    this.#below = below;
    this.#id = id.padStart(32, '0');
    this.#places = 1 + below(5);
    void this.#ask();
  }

  die(): void {
    this.#isDead = true;
  }

  standStill(forMs: number): void {
    this.#standsStillUntilMs = this.#cluster.time.nowMs + forMs;
  }

  async #ask(): Promise<void> {
    await this.#awake();
    if (this.#isDead) return;
    const settle = this.#isSettling ? [] : this.#done.splice(0);
    if (settle.length > 0) this.#isSettling = true;
    this.#requests += 1;
    const isSettling = ({ first }: TakenRange): boolean => settle.some((job) => job.first === first);
    const held = [...this.#held.values()].filter((job) => !isSettling(job));
    const options = { held, settle, max: Math.max(0, this.#places - this.#held.size), waitMs: 300 };
    try {
      const { taken, notHeld } = await take(this.#cluster, this.#id, options);
      for (const { first, grant } of settle) if (this.#held.get(first)?.grant === grant) this.#held.delete(first);
      await this.#awake();
      if (this.#isDead) return;
      for (const { first, last } of notHeld as TakenRange[])
        for (let offset = first; offset <= last; offset += 1) this.#held.delete(offset);
      for (const range of taken)
        for (let offset = range.first; offset <= range.last; offset += 1)
          this.#begin({ ...range, first: offset, last: offset });
    } catch {
      this.#done.push(...settle);
      await this.#pause(20);
    } finally {
      if (settle.length > 0) this.#isSettling = false;
      this.#requests -= 1;
    }
    if (this.#requests === 0 || (this.#done.length > 0 && !this.#isSettling)) void this.#ask();
  }

  #begin(job: TakenRange): void {
    if (this.#held.get(job.first)?.grant === job.grant) return;
    this.#held.set(job.first, job);
    void this.#pause(this.#below(30)).then(async () => {
      await this.#awake();
      if (this.#isDead || this.#held.get(job.first) !== job) return;
      const dice = this.#below(100);
      const how = dice < 75 ? 'ack' : dice < 90 ? 'retry' : 'return';
      this.#done.push({ first: job.first, last: job.first, grant: job.grant, how, ...(dice > 95 && { delayMs: 30 }) });
      if (!this.#isSettling) void this.#ask();
    });
  }

  async #awake(): Promise<void> {
    const leftMs = this.#standsStillUntilMs - this.#cluster.time.nowMs;
    if (leftMs > 0) await this.#pause(leftMs);
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#cluster.time.add(ms, undefined, resolve));
  }
}

/** @returns the keys. */
async function appendKeyed(cluster: SimCluster, below: Below, count: number): Promise<readonly string[]> {
  const value = Buffer.from('x');
  const keys = Array.from({ length: count }, () => `k${below(KEYS)}`);
  const records = keys.map((key) => ({ key: Buffer.from(key), value }));
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
  await cluster.wait(
    cluster
      .broker('n1')
      .append({ topic: { name: 'mails' }, partition: 0, batch, producer: undefined, redirect: false }),
  );
  return keys;
}

/** How many jobs workers have of the key that has most. @param keys By offset. */
async function mostOfAKey(cluster: SimCluster, keys: readonly string[]): Promise<number> {
  const { jobs } = (await cluster.wait(
    cluster.broker('n1').run('listJobs', { topic: 'mails', queue: 'send', state: 'running' }),
  )) as JobList;
  const counts = new Map<string, number>();
  for (const { offset } of jobs) counts.set(keys[offset]!, (counts.get(keys[offset]!) ?? 0) + 1);
  return Math.max(0, ...counts.values());
}

/** Cuts the leader off for a while: another one is elected, or what it has appended waits so long for a majority. */
async function cutOff(cluster: SimCluster, forMs: number, dies: RandomWorker): Promise<void> {
  const leader = await leaderOf(cluster);
  const links = THREE.filter((id) => id !== leader).flatMap((id) => [`${id}>${leader}`, `${leader}>${id}`]);
  for (const link of links) cluster.cut.add(link);
  await cluster.time.advance(20);
  dies.die();
  await cluster.time.advance(forMs);
  for (const link of links) cluster.cut.delete(link);
  await cluster.time.advance(300);
}

const RULES = [{ order: 'key' }, { perKey: 2 }, { share: 'key' }, {}];
const PATIENT = { electionTicksMin: 400, electionTicksMax: 800, heartbeatTicks: 4 };
const SEEDS = Array.from({ length: amount(2, 100) }, (_, at) => firstSeed(25, 2) + at);

test.each(SEEDS)('every job is settled while random workers die; seed %i', async (seed) => {
  const below = randomBelow(seed);
  const rules: { readonly perKey?: number } = RULES[below(RULES.length)]!;
  const settings = { ...rules, holdMs: 1_000, backoffMs: [50], maxDeliveries: 100 };
  const cluster = await withQueue(0, settings, below(2) === 0 ? {} : { timing: PATIENT });
  const workers: RandomWorker[] = [];
  const keys: string[] = [];
  let made = 0;
  for (let sent = 0; sent < RECORDS; sent += 10) {
    keys.push(...(await appendKeyed(cluster, below, 10)));
    while (workers.length < 5) workers.push(new RandomWorker(cluster, below, `${made++}`));
    await cluster.time.advance(below(150));
    if (below(5) === 0) workers[below(workers.length)]!.standStill(1_000 + below(1_000));
    if (below(4) === 0) workers.shift()!.die();
    if (below(8) === 0) await cutOff(cluster, 700 + below(1_500), workers.shift()!);
    if (rules.perKey !== undefined) expect(await mostOfAKey(cluster, keys)).toBeLessThanOrEqual(rules.perKey);
  }
  await cluster.time.advance(30_000);
  const info = await cluster.wait(cluster.broker('n1').run('describeQueue', { topic: 'mails', queue: 'send' }));
  expect(info.partitions).toMatchObject([{ held: 0, waiting: 0, lag: 0 }]);
});
