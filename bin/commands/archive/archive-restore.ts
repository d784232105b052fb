/** `logdrive archive restore`: loads a topic from the archive of a lost cluster into a running one. */

import { countOf, formatBytes, groupDigits } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { type Client, nodePlatform } from '../../../src/client/index.ts';
import { RESTORE_CLIENT_ID } from '../../../src/protocol/restores.ts';
import type { OffsetRange } from '../../../src/tools/archive/contents.ts';
import { entryBytesFrom, type SurveyedPartition, surveyTopic } from '../../../src/tools/archive/topic-survey.ts';
import {
  type Choices,
  describeOffsets,
  expectDecided,
  lastAppendTimeOf,
  listed,
  startOf,
  unknownsOf,
} from '../../../src/tools/backup/from-archive/choices.ts';
import { restoreArchive } from '../../../src/tools/backup/from-archive/restore-archive.ts';
import { expectLevelMin } from '../../../src/tools/copy/level-check.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../../cli/command.ts';
import { withClient } from '../../cli/open-client.ts';
import { type Column, renderDocument, renderTable } from '../../cli/render.ts';
import { parseCount } from '../../cli/values.ts';
import { STORE_FLAGS } from '../snapshot/open-store.ts';
import { ARCHIVE_FLAGS, archiveSpecOf } from '../topic-archive.ts';
import { clusterIdOf, listingOf, TOPIC_ID_FLAG, withStore } from './location.ts';

interface Row extends OffsetRange {
  readonly partition: number;
  /** The size of one replica. */
  readonly bytes: number;
  readonly lastAppendTimeMs: number | undefined;
  readonly gaps: readonly OffsetRange[];
  readonly damaged: readonly string[];
}

const COLUMNS: readonly Column<Row>[] = [
  { title: 'PARTITION', text: (row) => String(row.partition), align: 'right' },
  { title: 'FIRST', text: (row) => groupDigits(row.firstOffset), align: 'right' },
  { title: 'NEXT', text: (row) => groupDigits(row.nextOffset), align: 'right' },
  { title: 'SIZE', text: (row) => formatBytes(row.bytes), align: 'right' },
  { title: 'LAST APPEND', text: ({ lastAppendTimeMs: ms }) => (ms === undefined ? '-' : new Date(ms).toISOString()) },
  { title: 'GAPS', text: (row) => row.gaps.map(describeOffsets).join('; ') || '-' },
];

const OWN_ARCHIVE =
  'This cluster owns the archive, and deletes the objects of deleted topics and trimmed records after ' +
  'archive.deleteAfterMs. If the restore may take longer, restore from a copy of the folder.';

export const archiveRestore: Command = {
  flags: {
    ...CLIENT_FLAGS,
    'dry-run': { kind: 'switch', description: "Only show each partition's range and gaps. This needs no cluster." },
    partitions: {
      kind: 'text',
      description: 'The number of partitions that the topic had. Needed only if no object has that number.',
      placeholder: 'N',
    },
    replicas: {
      kind: 'text',
      description: 'Replicas of each partition. Default: 3, or one on each node if there are fewer nodes.',
      placeholder: 'N',
    },
    as: { kind: 'text', description: 'Restore the topic under this name.', placeholder: 'NAME' },
    'topic-id': TOPIC_ID_FLAG,
    ...ARCHIVE_FLAGS,
    'keep-gaps': { kind: 'switch', description: 'Leave the offsets of missing records empty, instead of failing.' },
    'accept-missing': { kind: 'switch', description: 'Begin each partition after its last gap, instead of failing.' },
    without: { kind: 'list', description: 'Ignore this object. Repeat the flag for several.', placeholder: 'OBJECT' },
    ...STORE_FLAGS,
  },
  examples: [
    ['$0 archive restore s3://acme/logdrive/CLUSTER_ID/ orders --dry-run', 'show what the archive has'],
    ['$0 archive restore s3://acme/logdrive/CLUSTER_ID/ orders', 'restore the topic with its settings'],
  ],
  run: async (invocation) => {
    const { terminal, output } = invocation;
    const topic = invocation.argument('topic');
    const name = invocation.text('as') ?? topic;
    const choices = { partitions: countIn(invocation, 'partitions', 1), atGaps: gapChoiceOf(invocation) };
    const settings = { name, replicas: countIn(invocation, 'replicas', 1), archive: archiveSpecOf(invocation) };
    const selection = { topic, topicId: countIn(invocation, 'topic-id', 0), without: invocation.list('without') };
    await withStore(invocation, async (store) => {
      const found = await listingOf(store);
      const clusterId = clusterIdOf(store);
      terminal.progress(`reading the indexes of ${topic}`);
      const survey = await surveyTopic(store, found, selection);
      terminal.clearProgress();
      const { described } = survey;
      const partitions = survey.partitions.map((surveyed) => rowOf(surveyed, choices));
      for (const object of partitions.flatMap(({ damaged }) => damaged)) terminal.caution(`${object} is unreadable.`);
      const unknowns = listed('The archive does not know:', unknownsOf(survey, choices));
      const print = (isRestored: boolean, title: string): void => {
        const document = {
          topic: name,
          source: { clusterId, topicId: survey.topicId },
          isRestored,
          described,
          partitions,
          warnings: [unknowns],
        };
        terminal.out.writeText(renderDocument(output, document, () => `${title}\n${renderTable(COLUMNS, partitions)}`));
      };
      if (invocation.isOn('dry-run')) print(false, `${topic} (id ${survey.topicId}) in ${store.location}`);
      await terminal.out.flushed();
      expectDecided(survey, choices);
      terminal.caution(unknowns);
      if (invocation.isOn('dry-run')) return;
      const restoreWith = async (client: Client): Promise<void> => {
        await expectLevelMin(nodePlatform, client, 'cluster');
        if ((await client.admin.cluster()).clusterId === clusterId) terminal.caution(OWN_ARCHIVE);
        await restoreArchive({ ...choices, ...settings, client, store, clusterId, survey, report: terminal });
        terminal.clearProgress();
        print(true, `restored and verified ${countOf(partitions.length, 'partition')} of ${name}`);
      };
      await withClient(invocation, restoreWith, { clientId: RESTORE_CLIENT_ID });
    });
  },
};

function countIn(invocation: Invocation, flag: string, min: number): number | undefined {
  const text = invocation.text(flag);
  return text === undefined ? undefined : parseCount(`--${flag}`, text, min);
}

function gapChoiceOf(invocation: Invocation): Choices['atGaps'] {
  const keeps = invocation.isOn('keep-gaps');
  if (!invocation.isOn('accept-missing')) return keeps ? 'keep' : 'stop';
  if (keeps) throw new UsageError('give --keep-gaps or --accept-missing, not both');
  return 'begin-after';
}

function rowOf(surveyed: SurveyedPartition, choices: Choices): Row {
  const { partition, nextOffset, gaps, damaged } = surveyed;
  const firstOffset = startOf(surveyed, choices);
  const lastAppendTimeMs = lastAppendTimeOf(surveyed);
  const bytes = entryBytesFrom(surveyed, firstOffset);
  return { partition, firstOffset, nextOffset, bytes, lastAppendTimeMs, gaps, damaged };
}
