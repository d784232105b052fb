/** `logdrive archive verify`: reads every object of a cluster, and can compare the objects with that cluster. */
import { countOf, groupDigits } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import type { Client } from '../../../src/client/index.ts';
import { archivedTopics, compareEnds, type PartitionEnds } from '../../../src/tools/archive/cluster-ends.ts';
import type { OffsetRange } from '../../../src/tools/archive/contents.ts';
import { titleOf } from '../../../src/tools/archive/reader.ts';
import { type Verdict, verifyPartition } from '../../../src/tools/archive/verify.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { withClient } from '../../cli/open-client.ts';
import { renderDocument } from '../../cli/render.ts';
import { STORE_FLAGS } from '../snapshot/open-store.ts';
import { type Row, rowOf } from './archive.ts';
import { clusterIdOf, type OpenStore, partitionsIn, withStore } from './location.ts';

const UNCHECKED_ENDS =
  'A missing first or last object of a partition goes unnoticed. To compare the objects with their cluster, add --compare.';

export const archiveVerify: Command = {
  flags: {
    compare: {
      kind: 'switch',
      description: 'Also check that the store has all that the running cluster has archived.',
    },
    ...CLIENT_FLAGS,
    ...STORE_FLAGS,
  },
  examples: [
    ['$0 archive verify s3://acme/logdrive/CLUSTER_ID/', 'exit with 1 if there is a gap or damage'],
    ['$0 archive verify s3://new/logdrive/CLUSTER_ID/ --compare', 'also if a first or last object is missing'],
  ],
  run: (invocation) =>
    withStore(invocation, async (store) => {
      if (invocation.isOn('compare'))
        return await withClient(invocation, (client) => verify(invocation, store, client));
      const unused = Object.keys(CLIENT_FLAGS).find((flag) => invocation.given()[flag] !== undefined);
      if (unused !== undefined) throw new UsageError(`--${unused} needs --compare`);
      await verify(invocation, store);
    }),
};

async function verify({ terminal, output }: Invocation, store: OpenStore, client?: Client): Promise<void> {
  if (client !== undefined) await expectClusterOf(store, client);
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
  if (ends === undefined) terminal.info(UNCHECKED_ENDS);
  if (!isSound) throw new ExitError(EXIT_OTHER);
}

async function expectClusterOf(store: OpenStore, { admin }: Client): Promise<void> {
  const { clusterId } = await admin.cluster();
  if (clusterIdOf(store) !== clusterId)
    throw new UsageError(`${store.location} is not the folder of cluster ${clusterId}`);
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
