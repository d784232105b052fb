/**
 * Workers of a queue while its topic is written to and trimmed, and dead letters are sent back. When the faults are
 * over, they have to settle every record.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members, SESSION_MS } from '../groups/members.ts';
import { EPOCH_MS } from '../world/process.ts';
import type { KeyRules } from './key-oracle.ts';
import type { LetterOracle } from './letter-oracle.ts';
import type { QueueOracle } from './queue-oracle.ts';
import { QueueWorker } from './queue-worker.ts';
import { none } from './settling.ts';

export const JOBS_TOPIC = 'jobs';
export const DEAD_TOPIC = 'jobs.dead';
export const QUEUE = 'mails';
const PARTITIONS = 2;
const SETTINGS = { holdMs: SESSION_MS, maxDeliveries: 4, backoffMs: [20, 200], deadLetters: DEAD_TOPIC } as const;
const RULES: readonly KeyRules[] = [{}, {}, { share: 'key' }, { perKey: 2 }, { order: 'key' }, { order: 'key' }];
const KEYS = ['a', 'b', 'c', 'd', undefined] as const;
/** How long the workload waits for a retry that was timed by wrong clocks. The run's deadline must allow for it. */
const RETRY_WAIT_MS = 10_000;

export async function useQueue(
  it: SimClient,
  oracle: QueueOracle,
  letters: LetterOracle,
  newClient: (name: string) => SimClient,
): Promise<void> {
  const { admin } = it.sdk;
  const rules = it.random.pick(RULES);
  oracle.keys.rules = rules;
  const streams = rules.share !== undefined;
  await retry(it, ['TOPIC_EXISTS'], () => admin.createTopic({ name: JOBS_TOPIC, partitions: PARTITIONS, streams }));
  await retry(it, [], () => admin.ensureQueue({ topic: JOBS_TOPIC, name: QUEUE, ...SETTINGS, ...rules }));
  const written = Promise.all([write(it, oracle), trim(it), sendBack(it), streams && deleteKeys(it)]);
  const members = new Members({
    it,
    slots: ['w1', 'w2', 'w3'],
    newClient,
    workOf: (client) => new QueueWorker({ it: client, oracle, topic: JOBS_TOPIC, queue: QUEUE }),
  });
  members.startAll();
  await members.disturbUntilHealed();
  await written;
  const { scheduler } = it.process;
  const horizonMs = EPOCH_MS + scheduler.nowMs + RETRY_WAIT_MS;
  // One clock that is ahead can be enough: a node uses its own until it has heard from two others.
  oracle.horizonMs = () => (scheduler.aheadMs > 0 ? horizonMs + scheduler.skippedMs : Number.POSITIVE_INFINITY);
  const settle = async (): Promise<void> => {
    while (!(await isSettled(it, oracle))) {
      members.startAll();
      await it.sleep(100);
    }
  };
  await settle();
  await retry(it, [], () => admin.redriveQueue(JOBS_TOPIC, QUEUE));
  // A redrive that has timed out may still take effect, and a late retry may become due, while the workers drain.
  for (let isQuiet = false; !isQuiet;) {
    const { sentBack, late } = oracle;
    await settle();
    await members.drain();
    isQuiet = oracle.sentBack === sentBack && oracle.late === late;
  }
  oracle.checkAtEnd();
  letters.checkAtEnd((place) => oracle.endOf(place));
  for (const [name, count] of Object.entries(oracle.counts)) it.world.done[`job ${name}`] = count;
  it.world.done['job sent back'] = oracle.sentBack;
  if (rules.order !== undefined) it.world.done['job in order'] = oracle.counts.done;
  if (rules.perKey !== undefined) it.world.done['job below limit'] = oracle.counts.done;
}

async function isSettled({ sdk }: SimClient, oracle: QueueOracle): Promise<boolean> {
  const { partitions } = (await sdk.admin.describeQueue(JOBS_TOPIC, QUEUE).catch(none)) ?? {};
  if (partitions === undefined) return false;
  const open = partitions.reduce((sum, { held, waiting, leaving, lag }) => sum + held + waiting + leaving + lag, 0);
  return open === oracle.late;
}

async function write(it: SimClient, oracle: QueueOracle): Promise<void> {
  const { world, random, sdk } = it;
  const topic = sdk.topic(JOBS_TOPIC, utf8);
  for (let made = 0; !world.isOver; made += 1) {
    await it.sleep(random.below(120));
    it.countOperation();
    const values = Array.from({ length: random.pick([1, 1, 5]) }, (_, at) => `j${made}.${at}`);
    const partition = random.below(PARTITIONS);
    const { offset } =
      (await topic.appendBatch(values.map((value) => ({ key: random.pick(KEYS), value, partition }))).catch(none)) ??
      {};
    if (offset === undefined) continue;
    for (const [at, value] of values.entries()) oracle.appended(partition, offset + at, value);
  }
}

/** Now and then, some of the oldest records. */
async function trim(it: SimClient): Promise<void> {
  const { world, random, sdk } = it;
  while (!world.isHealed) {
    await it.sleep(random.below(4_000));
    const partition = random.below(PARTITIONS);
    const tail = await sdk.topic(JOBS_TOPIC).tail(partition).catch(none);
    if (tail === undefined) continue;
    const before = tail.earliest + random.below(1 + Math.floor((tail.offset - tail.earliest) / 2));
    await sdk.admin.trim(JOBS_TOPIC, before, partition).catch(none);
  }
}

/** No worker may get records of a deleted stream any more. */
async function deleteKeys(it: SimClient): Promise<void> {
  const { world, random, sdk } = it;
  while (!world.isHealed) {
    await it.sleep(random.below(2_000));
    const key = random.pick(KEYS);
    if (key !== undefined) await sdk.topic(JOBS_TOPIC).stream(key).delete().catch(none);
  }
}

async function sendBack(it: SimClient): Promise<void> {
  const { world, random, sdk } = it;
  while (!world.isHealed) {
    await it.sleep(random.below(1_500));
    await sdk.admin.redriveQueue(JOBS_TOPIC, QUEUE).catch(none);
  }
}
