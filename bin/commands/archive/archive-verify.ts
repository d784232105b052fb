/** `logdrive archive verify`: reads every object of a cluster, and compares the objects with that cluster. */
import { countOf, groupDigits } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { type Client, LogError } from '../../../src/client/index.ts';
import { archivedTopics, compareEnds, type PartitionEnds } from '../../../src/tools/archive/cluster-ends.ts';
import type { OffsetRange } from '../../../src/tools/archive/contents.ts';
import { titleOf } from '../../../src/tools/archive/reader.ts';
import { type Verdict, verifyPartition } from '../../../src/tools/archive/verify.ts';
import { expectWholeView } from '../../../src/tools/copy/whole-view.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { withClient } from '../../cli/open-client.ts';
import { renderDocument } from '../../cli/render.ts';
import { STORE_FLAGS } from '../snapshot/open-store.ts';
import { type Row, rowOf } from './archive.ts';
import { clusterIdOf, expectClusterFolder, type OpenStore, partitionsIn, withStore } from './location.ts';

const OFFLINE = 'pass --no-compare to check the objects without their cluster';

export const archiveVerify: Command = {
  flags: {
    compare: {
      kind: 'switch',
      description: 'Compare the store with what the running cluster has archived. Default: on; --no-compare skips it.',
    },
    ...CLIENT_FLAGS,
    ...STORE_FLAGS,
  },
  examples: [
    ['$0 archive verify s3://acme/logdrive/CLUSTER_ID/', 'exit with 1 if an object is missing or damaged'],
    ['$0 archive verify s3://acme/logdrive/CLUSTER_ID/ --no-compare', 'misses a lost first or last object'],
  ],
  run: (invocation) =>
    withStore(invocation, async (store) => {
      if (invocation.given().compare !== false) return await verifyWithCluster(invocation, store);
      const unused = Object.keys(CLIENT_FLAGS).find((flag) => invocation.given()[flag] !== undefined);
      if (unused !== undefined) throw new UsageError(`--${unused} contradicts --no-compare`);
      await verify(invocation, store);
    }),
};

async function verifyWithCluster(invocation: Invocation, store: OpenStore): Promise<void> {
  // A wrong location is reported first, because no cluster can help with that.
  await expectClusterFolder(store);
  let isConnected = false;
  try {
    await withClient(invocation, (client) => {
      isConnected = true;
      return verify(invocation, store, client);
    });
  } catch (cause) {
    if (isConnected || !LogError.is(cause)) throw cause;
    const why = 'Only the cluster knows whether a first or last object is missing';
    throw new LogError(cause.code, `${cause.message} ${why}: name it with --server, or ${OFFLINE}.`, { cause });
  }
}

async function verify({ terminal, output }: Invocation, store: OpenStore, client?: Client): Promise<void> {
  if (client !== undefined) {
    await expectClusterOf(store, client);
    await expectWholeView(client, OFFLINE);
  }
  const before = client && (await archivedTopics(client));
  const found = await partitionsIn(store);
  const total = found.reduce((sum, { objects }) => sum + objects.length, 0);
  const partitions: (Row & Verdict)[] = [];
  const lines: string[] = [];
  let read = 0;
  for (const partition of found) {
    const onObject = (): void => terminal.progress(`${groupDigits(++read)} of ${countOf(total, 'object')}`);
    const verdict = await verifyPartition(store, partition, onObject);
    partitions.push({ ...rowOf(partition), ...verdict });
    for (const line of problemsIn(verdict)) lines.push(`${titleOf(partition)}: ${line}\n`);
  }
  terminal.clearProgress();
  const ends = client && compareEnds(found, before!, await archivedTopics(client));
  lines.push(...(ends ?? []).flatMap(problemsAtEnds));
  const isSound = lines.length === 0;
  const result = isSound ? 'no gap and no damage' : countOf(lines.length, 'problem');
  const compared = ends === undefined ? '' : `, and compared ${countOf(ends.length, 'partition')} of the cluster`;
  const summary = `Read ${countOf(total, 'object')} of ${countOf(found.length, 'partition')}${compared}: ${result}.\n`;
  terminal.out.writeText(renderDocument(output, { isSound, partitions, ends }, () => lines.join('') + summary));
  if (!isSound) throw new ExitError(EXIT_OTHER);
}

async function expectClusterOf(store: OpenStore, { admin }: Client): Promise<void> {
  const { clusterId } = await admin.cluster();
  if (clusterIdOf(store) !== clusterId)
    throw new UsageError(
      `${store.location} is not the folder of cluster ${clusterId}. Name its cluster, or ${OFFLINE}`,
    );
}

function offsetsOf({ firstOffset, nextOffset }: OffsetRange): string {
  return `offsets ${firstOffset} to ${nextOffset - 1}`;
}

function problemsIn({ gaps, damaged }: Verdict): readonly string[] {
  return [
    ...gaps.map((gap) => `no object has the ${offsetsOf(gap)}`),
    ...damaged.map((object) => `the object with the ${offsetsOf(object)} is damaged: ${object.problem}`),
  ];
}

function problemsAtEnds({ topic, partition, missing }: PartitionEnds): readonly string[] {
  const title = `partition ${partition} of ${topic}`;
  if (missing === undefined) return [`${title}: it was not compared, because no leader has answered\n`];
  return missing.map((range) => `${title}: no object has the ${offsetsOf(range)}, which the cluster has archived\n`);
}
