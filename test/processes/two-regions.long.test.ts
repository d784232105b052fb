/**
 * P26 with real processes, TLS and the users of docs/losing-a-region.md. One application lives through the loss of its
 * region, a promotion, a failback, a planned switch and a restore.
 */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { type TestCertificates, testCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { Running, runProgram } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

const PATIENCE = { timeoutMs: 90_000 };
const TOPICS = ['-t', 'orders*'];
const HOUR_MS = 3_600_000;

async function run(words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runProgram(words, PATIENCE);
  if (code !== 0) throw new Error(`logdrive ${words.join(' ')} ended with code ${code}: ${stderr}`);
  return stdout.toString();
}

/** A cluster of one node with its own CA. */
class Region implements AsyncDisposable {
  readonly #cluster: TestCluster;
  readonly #certificates: TestCertificates;

  private constructor(cluster: TestCluster, certificates: TestCertificates) {
    this.#cluster = cluster;
    this.#certificates = certificates;
  }

  static async create(): Promise<Region> {
    const certificates = await testCertificates({ n1: '127.0.0.1' });
    const flags = ['--tls-dir', certificates.dirOf('n1')];
    return new Region(await TestCluster.create({ nodes: 1, start: false, flags }), certificates);
  }

  async start(): Promise<void> {
    this.#cluster.node('n1').start();
    const isUp = async (): Promise<boolean> => (await runProgram(['topic', 'ls', ...this.admin])).code === 0;
    await eventually(isUp, { what: 'a node', ...PATIENCE });
  }

  kill(): Promise<void> {
    return this.#cluster.node('n1').kill();
  }

  /** The flags of an administrator who works on the machine of the node. */
  get admin(): readonly string[] {
    return ['--data-dir', this.#cluster.node('n1').dataDir];
  }

  file(name: string): string {
    return join(this.#cluster.dir, name);
  }

  /** @returns its token. */
  async addUser(name: string, permissions: readonly string[]): Promise<string> {
    return /^ld_\S+$/m.exec(await run(['user', 'add', name, ...permissions, ...this.admin]))![0];
  }

  /** The flags that make this region one side of a mirror. */
  as(side: 'from' | 'to'): readonly string[] {
    const { caFile } = this.#certificates;
    return [`--${side}`, this.#url, `--${side}-token-file`, this.file('token'), `--${side}-ca`, caFile];
  }

  connect(token: string): Promise<Client> {
    return connect(this.#url, { auth: { token }, ca: this.#certificates.ca });
  }

  get #url(): string {
    return `https://${this.#cluster.servers}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cluster[Symbol.asyncDispose]();
    await this.#certificates[Symbol.asyncDispose]();
  }
}

/** The permissions that the manual gives the mirror in a region, as a shell expands them. */
async function permissionsIn(region: string): Promise<readonly string[]> {
  const blocks = readFileSync('docs/losing-a-region.md', 'utf8').split(/```\w*/);
  const script = `logdrive() { echo "$@"; }\n${blocks.find((block) => block.includes('logdrive user add mirror'))}`;
  const { stdout } = await promisify(execFile)('sh', ['-e', '-c', script]);
  return new RegExp(`^user add mirror (.+) -s ${region}\\.example`, 'm').exec(stdout)![1]!.split(' ');
}

/** A shop that charges a card and then waits for an approval. Its fields are the world outside of logdrive. */
class Shop {
  readonly charged: string[] = [];
  readonly shipped: string[] = [];
  /** The ids under which each order was delivered. */
  readonly ids: Map<string, Set<string>> = new Map();

  idOf(order: string): string {
    return [...this.ids.get(order)!][0]!;
  }

  /** Appends the orders, approves others, and works until the first are charged and the others shipped. */
  async work(client: Client, { order = [], approve = [] }: Record<string, readonly string[]>): Promise<void> {
    const topic = client.topic('orders', utf8);
    for (const value of order) await topic.append({ value });
    for (const value of approve) await topic.queue('ship').answer(this.idOf(value), 'approval', true);
    const worker = topic.queue('ship').work(async (job) => {
      this.ids.set(job.value, (this.ids.get(job.value) ?? new Set<string>()).add(job.id));
      await job.step('charge', () => void this.charged.push(job.value));
      await job.waitFor('approval');
      this.shipped.push(job.value);
    });
    const isDone = (): boolean =>
      order.every((value) => this.charged.includes(value)) && approve.every((value) => this.shipped.includes(value));
    await eventually(isDone, { what: `the orders ${order} and ${approve}`, ...PATIENCE });
    await worker.drain();
  }
}

function startMirror(words: readonly string[]): Running & AsyncDisposable {
  const mirror = new Running(['mirror', ...TOPICS, ...words]);
  const kill = async (): Promise<void> => {
    mirror.process.kill('SIGKILL');
    await mirror.finished();
  };
  return Object.assign(mirror, { [Symbol.asyncDispose]: kill });
}

async function untilCopied(mirror: Running, to: readonly string[]): Promise<void> {
  const sinceMs = Date.now();
  const isCopied = async (): Promise<boolean> => {
    const { code, stdout } = await runProgram(['mirror', 'status', ...to, '--output', 'json']);
    const rows: readonly { readonly stateAtMs: number | null }[] = code === 0 ? JSON.parse(stdout.toString()) : [];
    return rows.length === 3 && rows.every(({ stateAtMs }) => stateAtMs !== null && stateAtMs > sinceMs);
  };
  await eventually(isCopied, { what: 'a complete round', pollMs: 1_000, ...PATIENCE }).catch((cause: unknown) => {
    throw new Error(`the mirror is behind: ${mirror.stderr}`, { cause });
  });
}

async function ordersIn(client: Client): Promise<readonly string[]> {
  return (await client.topic('orders', utf8).read({ level: 'linearizable' })).records.map(({ value }) => value);
}

/** The first complete list. A node gives up on a partition that is slow to respond. */
function remindersIn({ admin }: Client): Promise<readonly string[]> {
  const list = async (): Promise<readonly string[]> => {
    const ids: string[] = [];
    for await (const { id } of admin.listLater('orders')) ids.push(id);
    return ids;
  };
  return eventually(list, { what: 'the reminders', ...PATIENCE });
}

test('an application continues through a promotion, a failback, a switch and a restore', async () => {
  await using eu = await Region.create();
  await using us = await Region.create();
  await Promise.all([eu.start(), us.start()]);
  const permissions = ['append', 'read', 'work', 'manage'].flatMap((right) => [`--${right}`, 'orders*']);
  await eu.addUser('alice', ['--admin']);
  const token = await eu.addUser('shop', [...permissions, '--names', 'billing']);
  await run(['access', 'export', eu.file('access'), ...eu.admin]);
  await run(['access', 'import', eu.file('access'), ...us.admin]);
  await writeFile(eu.file('token'), await eu.addUser('mirror', await permissionsIn('eu')));
  await writeFile(us.file('token'), await us.addUser('mirror', await permissionsIn('us')));
  const [fromEu, toUs, fromUs, toEu] = [eu.as('from'), us.as('to'), us.as('from'), eu.as('to')];
  await using inEu = await eu.connect(token);
  await using inUs = await us.connect(token);
  const shop = new Shop();

  await inEu.admin.createTopic({ name: 'orders' });
  await inEu.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true });
  await shop.work(inEu, { order: ['a', 'b', 'c'] });
  await shop.work(inEu, { approve: ['b'] });
  await inEu.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 2 }]);
  const remind = async (client: Client, hours: number): Promise<string> =>
    (await client.topic('orders', utf8).appendLater({ value: 'reminder' }, { afterMs: hours * HOUR_MS })).id;
  const [first, second] = [await remind(inEu, 2), await remind(inEu, 1)];
  {
    await using mirror = startMirror([...fromEu, ...toUs]);
    await untilCopied(mirror, toUs);
  }
  await shop.work(inEu, { order: ['lost'] });
  const lostReminder = await remind(inEu, 3);
  await eu.kill();

  await run(['mirror', 'promote', ...TOPICS, ...toUs]);
  await shop.work(inUs, { order: ['d'], approve: ['a'] });
  expect(await ordersIn(inUs)).toEqual(['a', 'b', 'c', 'd']);
  expect(shop.idOf('d')).not.toBe(shop.idOf('lost'));
  const third = await remind(inUs, 3);
  expect(await inUs.admin.cancelLater('orders', lostReminder)).toBe(false);
  expect(await inUs.admin.cancelLater('orders', first)).toBe(true);
  expect(await remindersIn(inUs)).toEqual([second, third]);

  await eu.start();
  const flags: string[] = [];
  {
    await using asking = startMirror([...fromUs, ...toEu]);
    const printed = (): readonly string[] => asking.stderr.match(/(?<=--discard-from )\S+$/gm) ?? [];
    await eventually(() => printed().length >= 2, { what: 'flags for the orders and their steps', ...PATIENCE });
    flags.push(...printed().flatMap((value) => ['--discard-from', value]));
  }
  expect(await ordersIn(inEu)).toEqual(['a', 'b', 'c', 'lost']);
  expect(await remindersIn(inEu)).toContain(lostReminder);
  {
    await using mirror = startMirror([...fromUs, ...toEu, ...flags]);
    await untilCopied(mirror, toEu);
    await shop.work(inUs, { order: ['e'], approve: ['c'] });
    await run(['mirror', 'switch', ...TOPICS, ...fromUs, ...toEu]);
  }
  await shop.work(inEu, { approve: ['d'] });

  await run(['snapshot', 'save', eu.file('backup'), ...eu.admin]);
  await eu.kill();
  for (const name of ['orders', 'orders.steps', 'orders.dead']) await inUs.admin.deleteTopic(name);
  const saved = ['orders', 'orders.steps', 'orders.dead'].flatMap((name) => ['-t', name]);
  await run(['snapshot', 'restore', eu.file('backup'), ...saved, ...us.admin]);
  await shop.work(inUs, { order: ['f'], approve: ['e'] });

  expect(await ordersIn(inUs)).toEqual(['a', 'b', 'c', 'd', 'e', 'f']);
  expect(shop.charged.toSorted()).toEqual(['a', 'b', 'c', 'd', 'e', 'f', 'lost']);
  expect(shop.shipped).toEqual(['b', 'a', 'c', 'd', 'e']);
  const ids = [...shop.ids.values()].flatMap((each) => [...each]);
  expect([ids.length, new Set(ids).size]).toEqual([7, 7]);
  expect(await remindersIn(inUs)).toEqual([second, third]);
  expect((await inUs.admin.describeGroup('billing')).partitions).toMatchObject([{ topic: 'orders', next: 2 }]);
}, 600_000);
