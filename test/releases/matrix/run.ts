/**
 * One row of the matrix: a release stores every kind of data that it has, its nodes are killed, and today's build
 * finishes the work. Nothing may be lost, and nothing that was finished may run again.
 *
 * Each kind is stored twice, and the two rounds take different ways to today's build:
 *
 * | Round | In the data directories | Backup | Mirror |
 * | --- | --- | --- | --- |
 * | `early` | in snapshots | a file | promoted from the state of the release |
 * | `late` | only in log entries | a repository, continued today | continued by today's mirror, and promoted |
 */
import { expect } from 'vitest';
import type { Client } from '../../../src/client/index.ts';
import { FEATURE_LEVEL, LEVEL_MIN } from '../../../src/protocol/feature-level.ts';
import { listOf } from '../../support/copies.ts';
import { PREVIOUS, Released, type Version } from '../../support/released.ts';
import { Backups } from './backups.ts';
import { runCommand } from './commands.ts';
import { createTopic } from './create-topic.ts';
import { type Finish, isSince, type Kind, type NewCluster, type OldCluster } from './kind.ts';
import { KINDS } from './kinds/index.ts';
import { mirror, promote } from './mirror.ts';
import { valuesOf, write } from './records.ts';
import { Site } from './site.ts';
import { takeSnapshots } from './snapshots.ts';

/** The releases that the gate runs. */
export const GATE_VERSIONS: readonly Version[] = ['0.1.0', '0.5.0', PREVIOUS];
/** The other releases run one node, which is cheaper, and which certainly starts from its own snapshots. */
const WITH_THREE_NODES: readonly Version[] = ['0.1.0', '0.3.0', '0.5.0', '0.9.0'];
/** Gets a record from the release and one from today's client, to show that a copy was continued. */
const CONTINUED = 'late-copied-continued';

type Round = 'early' | 'late';

interface Stored {
  readonly title: string;
  readonly isCopied: boolean;
  readonly finish: Finish;
}

/** Says in the error which of the many concurrent tasks has failed. */
async function labeled<T>(label: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    (error as Error).message = `${label}: ${(error as Error).message}`;
    throw error;
  }
}

async function store(old: Omit<OldCluster, 'name'>, round: Round, kinds: readonly Kind[]): Promise<Stored[]> {
  const stored = kinds.map(async (kind) => {
    const title = `${kind.title} (${round})`;
    const isCopied = isSince(old.version, kind.copiedSince);
    const name = (name: string): string => `${round}-${isCopied ? 'copied' : 'local'}-${name}`;
    return { title, isCopied, finish: await labeled(`storing ${title}`, kind.store({ ...old, name })) };
  });
  return await Promise.all(stored);
}

async function copiedTopics({ admin }: Client, round: Round): Promise<string[]> {
  return (await listOf(admin.listTopics({ prefix: `${round}-copied-` }))).map(({ name }) => name);
}

async function finish(stored: readonly Stored[], where: string, cluster: NewCluster): Promise<void> {
  const present = stored.filter(({ isCopied }) => isCopied || !cluster.isCopy);
  await Promise.all(present.map(({ title, finish }) => labeled(`${title} in the ${where} cluster`, finish(cluster))));
  // Only the restored cluster is new.
  const level = where === 'restored' ? FEATURE_LEVEL : LEVEL_MIN;
  expect((await cluster.client.admin.cluster()).featureLevel, `the level of the ${where} cluster`).toBe(level);
}

export async function runMatrix(version: Version): Promise<void> {
  const release = await Released.build(version);
  const kinds = KINDS.filter(({ since, before }) => isSince(version, since) && !isSince(version, before));
  const hasMirror = isSince(version, '0.3.0');
  await using source = await Site.create(WITH_THREE_NODES.includes(version) ? 3 : 1);
  await using mirrored = await Site.create(1);
  await using restored = await Site.create(1);
  const backups = new Backups(release, source);

  const [oldClient] = await Promise.all([source.start(release), hasMirror && mirrored.start(release)]);
  let announceKill!: () => void;
  const old = {
    version,
    client: oldClient,
    dataDir: source.cluster.nodes[0]!.dataDir,
    kafkaBrokers: source.kafkaBrokers,
    killed: new Promise<void>((resolve) => {
      announceKill = resolve;
    }),
    connect: () => source.connect(),
    command: (...words: string[]) => runCommand(words, release),
  };
  const lasting = kinds.filter(({ isTimed }) => !isTimed);
  const stored = await store(old, 'early', lasting);
  await takeSnapshots(oldClient, version, source.cluster.nodes[0]!);
  stored.push(...(await store(old, 'late', lasting)));
  await createTopic(oldClient, { name: CONTINUED });
  await write(oldClient, CONTINUED, ['old']);
  const [early, late] = [await copiedTopics(oldClient, 'early'), await copiedTopics(oldClient, 'late')];
  await Promise.all([
    backups.saveWithRelease(early, late),
    hasMirror && mirror(source, mirrored, [...early, ...late], release),
  ]);
  const timed = kinds.filter(({ isTimed }) => isTimed);
  stored.push(...(await store(old, 'late', timed)));
  await oldClient.close();
  await Promise.all([source.kill(), mirrored.kill()]);
  announceKill();

  const [client, promotedClient] = await Promise.all([source.start(), hasMirror ? mirrored.start() : undefined]);
  await write(client, CONTINUED, ['new']);
  if (hasMirror) await promote(mirrored, early);
  await Promise.all([backups.continueRepository(late), hasMirror && mirror(source, mirrored, late)]);

  await finish(stored, 'upgraded', { client, servers: source.servers, isCopy: false });
  await source.kill();

  if (promotedClient !== undefined) {
    await promote(mirrored, late);
    expect(await valuesOf(promotedClient, CONTINUED)).toEqual(['old', 'new']);
    await finish(stored, 'promoted', { client: promotedClient, servers: mirrored.servers, isCopy: true });
    await mirrored.kill();
  }

  const restoredClient = await restored.start();
  await backups.restore(restored, late);
  expect(await valuesOf(restoredClient, CONTINUED)).toEqual(backups.isContinued ? ['old', 'new'] : ['old']);
  await finish(stored, 'restored', { client: restoredClient, servers: restored.servers, isCopy: true });
}
