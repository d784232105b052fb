/** Restores and promotions say what can be lost or repeated, and nothing that does not apply. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { logdriveOk } from '../../support/command.ts';
import { copy, Mirror, Region } from '../mirror/support.ts';

const LOSS =
  'Later records and changes can be missing. Prepared records without a verdict are lost. ' +
  "New records reuse the offsets of lost records. Cursors notice that, but you must reset Kafka's consumers and " +
  'readers that store bare offsets.';
const JOBS = 'Jobs that were finished after the recovery point can run again.';
const OUTPUT =
  "group billing commits output to invoices, with exactlyOnce or Kafka's transactions. " +
  'A commit after the recovery point can be incomplete, and the group can repeat its output.';
const TOPICS = ['invoices', 'log', 'mail', 'orders'];

let eu: Region;
let us: Region;
let folder: string;

/** `log` has an ordinary group, `mail` has a queue, and the group of `orders` commits output to `invoices`. */
beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'logdrive-warnings-'));
  eu = await Region.start();
  us = await Region.start();
  for (const name of TOPICS) {
    await eu.admin.createTopic({ name });
    await eu.append(name, 'first');
  }
  await eu.admin.ensureQueue({ topic: 'mail', name: 'send', deadLetters: false });
  await eu.admin.savePositions('audit', [{ topic: 'log', partition: 0, next: 1 }]);
  await eu.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
  await eu.admin.run('importGroupTargets', { group: 'billing', targets: ['invoices'] });
});
afterEach(async () => {
  await Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]()));
  rmSync(folder, { recursive: true });
});

interface Printed {
  readonly warnings: readonly string[];
  readonly takenAtMs?: number;
}

/** Runs a command, and checks that stderr has exactly the warnings of its JSON output about a recovery point. */
async function run(...words: readonly string[]): Promise<Printed> {
  const { stdout, stderr } = await logdriveOk([...words, '--output', 'json', '--quiet']);
  const documents: readonly Printed[] = [JSON.parse(String(stdout))].flat();
  const warnings = documents.flatMap((document) => document.warnings);
  const lines = String(stderr).split('\n');
  expect(lines.filter((line) => /recovery point|output|reuse|fencing/.test(line))).toEqual(warnings);
  return { ...documents[0], warnings };
}

const lossIn = (topics: string, atMs: number): string =>
  `${topics}: the recovery point is ${new Date(atMs).toISOString()}. ${LOSS}`;

test.for([
  ['a file', 'backup.logdrive'],
  ['a repository', 'repository/'],
] as const)('a restore from %s names its recovery point, and what its topics can repeat', async ([, name]) => {
  const location = join(folder, name);
  await logdriveOk(['snapshot', 'save', location, '-s', eu.url]);
  const restore = (...flags: string[]) => run('snapshot', 'restore', location, '-s', us.url, ...flags);
  const { warnings, takenAtMs = 0 } = await restore('-t', 'log');
  expect(warnings).toEqual([lossIn('log', takenAtMs)]);
  expect((await restore('-t', 'orders', '--as', 'old')).warnings).toEqual([lossIn('old', takenAtMs)]);
  expect((await restore('-t', 'mail', '-t', 'orders')).warnings).toEqual([
    `${lossIn('mail, orders', takenAtMs)} ${JOBS}`,
    OUTPUT,
  ]);
});

test('a promotion names the recovery point of the status, and what its topics can repeat', async () => {
  await copy(eu, us, TOPICS);
  const status = new Map((await us.status()).map(({ topic, recoveryPointMs }) => [topic, recoveryPointMs!]));
  const loss = (topic: string): string => lossIn(topic, status.get(topic)!);
  const promote = (...flags: string[]) => run('mirror', 'promote', '--to', us.url, ...flags);
  expect((await promote('-t', 'log')).warnings).toEqual([loss('log')]);
  expect((await promote()).warnings).toEqual([loss('invoices'), `${loss('mail')} ${JOBS}`, loss('orders'), OUTPUT]);
});

test('a promotion that leaves the dead letters behind has no recovery point', async () => {
  await eu.admin.ensureQueue({ topic: 'log', name: 'index', deadLetters: 'invoices' });
  await copy(eu, us, TOPICS);
  const { warnings } = await run('mirror', 'promote', '--to', us.url, '-t', 'log');
  expect(warnings).toEqual([expect.stringContaining('log: the recovery point is unknown')]);
});

test.for([[[]], [['--force']]])('a switch with the flags %j that repeats nothing warns of nothing', async ([flags]) => {
  await using _mirror = new Mirror(eu, us);
  expect((await run('mirror', 'switch', '--from', eu.url, '--to', us.url, ...flags!)).warnings).toEqual([]);
});
