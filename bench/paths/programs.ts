/** Paths that run in a process of their own: commands, imports of the package, and the Python client. */
import assert from 'node:assert/strict';
import { open, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { utf8 } from '../../src/client/index.ts';
import {
  distantSite,
  nearSite,
  type Path,
  type PathContext,
  range,
  recordCount,
  runCommand,
  runProgram,
  type Site,
  timed,
} from './path.ts';

const TOPIC = 'orders';
const FILE_COPIES = 6;
const STARTS = 5;
const BACKUP_PARTITIONS = 12;
const BACKUP_RECORDS = 240;
const PYTHON_PARTITIONS = 16;
const PYTHON_LIST = 128;

const produce: Path = {
  name: 'produce',
  item: 'record',
  async prepare(context) {
    const site = await nearSite(context);
    await site.cluster.createTopic(TOPIC);
    const path = join(context.dir, 'events.txt');
    const lines = context.events.map(({ value }) => `${value}\n`).join('');
    await writeFile(path, lines.repeat(FILE_COPIES));
    const records = FILE_COPIES * context.events.length;
    let stored = 0;
    return async () => {
      await using file = await open(path);
      const cost = await timed(site, records, () => runCommand(context, site, ['produce', TOPIC], file.fd));
      stored += records;
      await site.cluster.checkTail(TOPIC, stored);
      return cost;
    };
  },
};

const commandStart: Path = {
  name: 'command-start',
  item: 'command',
  async prepare(context) {
    const site = await nearSite(context);
    await site.cluster.createTopic(TOPIC);
    const starts = context.scaled(STARTS);
    return () =>
      timed(site, starts, async () => {
        for (const _ of range(starts)) assert.ok((await runCommand(context, site, ['topic', 'ls'])).includes(TOPIC));
      });
  },
};

/** @param source A module that imports the built package, and prints `done`. */
function program(name: string, source: string): Path {
  return {
    name,
    item: 'process',
    async prepare(context) {
      const starts = context.scaled(STARTS);
      const command = [process.execPath, '--input-type=module', '--eval', source];
      return () =>
        timed(undefined, starts, async () => {
          for (const _ of range(starts)) assert.equal(await runProgram(context, command), 'done\n');
        });
    },
  };
}

const TEST_BROKER = `
  import { testBroker } from 'logdrive/testing';
  await using broker = await testBroker();
  const mails = await broker.client().queue('mails');
  mails.work((job) => console.log(job.value));
  await mails.enqueue({ value: 'done' });
  await broker.idle();`;

interface BackupSource {
  readonly site: Site;
  readonly topics: readonly string[];
  readonly partitions: number;
  /** The number of records in each topic. */
  readonly records: number;
  save(file: string): Promise<unknown>;
}

/** A distant node with many partitions, each of which has few records. */
async function backupSource(context: PathContext): Promise<BackupSource> {
  const site = await distantSite(context, 'source');
  const topics = range(context.scaled(8)).map((at) => `${TOPIC}-${at}`);
  const events = context.events.slice(0, BACKUP_RECORDS);
  for (const topic of topics) {
    await site.cluster.createTopic(topic, BACKUP_PARTITIONS);
    await using producer = site.client.topic(topic, utf8).producer();
    for (const event of events) producer.enqueue(event);
  }
  const save = (file: string): Promise<unknown> =>
    runCommand(context, site, ['snapshot', 'save', file, ...topics.flatMap((topic) => ['--topic', topic])]);
  return { site, topics, partitions: topics.length * BACKUP_PARTITIONS, records: events.length, save };
}

const backup: Path = {
  name: 'backup',
  item: 'partition',
  async prepare(context) {
    const { site, partitions, save } = await backupSource(context);
    let turn = 0;
    return () => timed(site, partitions, () => save(join(context.dir, `${turn++}.logdrive`)));
  },
};

const restore: Path = {
  name: 'restore',
  item: 'partition',
  async prepare(context) {
    const { topics, partitions, records, save } = await backupSource(context);
    const file = join(context.dir, 'all.logdrive');
    await save(file);
    let turn = 0;
    return async () => {
      const target = await distantSite(context, `target-${turn++}`);
      const cost = await timed(target, partitions, () => runCommand(context, target, ['snapshot', 'restore', file]));
      for (const topic of topics) assert.equal(await recordCount(target, topic), records);
      await target.client.close();
      await target.cluster.nodes[0]!.end();
      return cost;
    };
  },
};

/** Python reports the time of its calls, because its start would take as long as they do. */
function pythonLists(call: 'append' | 'enqueue'): Path {
  return {
    name: `python-${call}`,
    item: 'record',
    async prepare(context) {
      const site = await distantSite(context, 'node');
      await site.cluster.createTopic(TOPIC, PYTHON_PARTITIONS);
      if (call === 'enqueue') await site.client.admin.ensureQueue({ topic: TOPIC, name: 'work' });
      const lists = context.scaled(24);
      const command = [
        'python3',
        '-B',
        'bench/python/lists.py',
        site.address,
        TOPIC,
        call,
        `${lists}`,
        `${PYTHON_LIST}`,
      ];
      const items = lists * PYTHON_LIST;
      const [node] = site.cluster.nodes;
      let stored = 0;
      return async () => {
        const before = await node!.sample();
        const output = await runProgram(context, command, { env: { PYTHONPATH: 'src/python' } });
        const nodeSeconds = (await node!.sample()).cpuSeconds - before.cpuSeconds;
        stored += items;
        assert.equal(await recordCount(site, TOPIC), stored);
        const { seconds, cpuSeconds } = JSON.parse(output) as Record<'seconds' | 'cpuSeconds', number>;
        return { micros: (1e6 * seconds) / items, cpuMicros: (1e6 * (cpuSeconds + nodeSeconds)) / items };
      };
    },
  };
}

export const PROGRAM_PATHS: readonly Path[] = [
  produce,
  commandStart,
  program('import-client', "import 'logdrive/client'; console.log('done');"),
  program('test-broker', TEST_BROKER),
  backup,
  restore,
  pythonLists('append'),
  pythonLists('enqueue'),
];
