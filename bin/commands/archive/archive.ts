/** `logdrive archive ls | release`: work on the objects of a cluster, without that cluster. */
import { claimsIn, contestedNodes } from '../../../src/base/archive-claims.ts';
import { countOf, formatBytes, groupDigits } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { type FoundPartition, gapsIn, type OffsetRange } from '../../../src/tools/archive/contents.ts';
import type { Command } from '../../cli/command.ts';
import { type Column, renderDocument, renderList } from '../../cli/render.ts';
import { STORE_FLAGS } from '../snapshot/open-store.ts';
import { askForName } from '../topic-remove.ts';
import { noArchive, partitionsIn, withStore } from './location.ts';

export interface Row extends OffsetRange {
  /** The topic and partition are undefined if no object can be read. */
  readonly topic: string | undefined;
  readonly topicId: number;
  readonly partition: number | undefined;
  readonly objects: number;
  readonly bytes: number;
  readonly gaps: readonly OffsetRange[];
}

const COLUMNS: readonly Column<Row>[] = [
  { title: 'TOPIC', text: (row) => row.topic ?? '?' },
  { title: 'ID', text: (row) => String(row.topicId), align: 'right' },
  { title: 'PARTITION', text: (row) => String(row.partition ?? '?'), align: 'right' },
  { title: 'FIRST', text: (row) => groupDigits(row.firstOffset), align: 'right' },
  { title: 'NEXT', text: (row) => groupDigits(row.nextOffset), align: 'right' },
  { title: 'OBJECTS', text: (row) => groupDigits(row.objects), align: 'right' },
  { title: 'SIZE', text: (row) => formatBytes(row.bytes), align: 'right' },
  { title: 'GAPS', text: (row) => groupDigits(row.gaps.length), align: 'right' },
];

const RELEASE_WARNING =
  'Release the archive only after you have stopped every other copy of this cluster for good. The copy that remains ' +
  'will delete the objects that it no longer lists, including those that only another copy needs.';
const RELEASE_ANSWER = 'release';

export const archiveList: Command = {
  flags: STORE_FLAGS,
  examples: [['$0 archive ls s3://acme/logdrive/CLUSTER_ID/', 'the archived partitions of one cluster']],
  run: (invocation) =>
    withStore(invocation, async (store) => {
      const rows = (await partitionsIn(store)).map(rowOf);
      invocation.terminal.out.writeText(renderList(invocation.output, COLUMNS, rows));
    }),
};

export const archiveRelease: Command = {
  flags: {
    ...STORE_FLAGS,
    'dry-run': { kind: 'switch', description: 'Only show the claims.' },
    yes: { kind: 'switch', short: 'y', description: 'Release without confirmation.' },
  },
  examples: [['$0 archive release s3://acme/logdrive/CLUSTER_ID/ --dry-run', 'show which nodes have claims']],
  run: (invocation) =>
    withStore(invocation, async (store) => {
      const { terminal, output, process } = invocation;
      const claims = await claimsIn(store);
      if (claims.length === 0) throw await noArchive(store, 'claims');
      const contested = await contestedNodes(store, claims);
      const shown = claims.map(({ node, disk, name }) => ({ node, disk, name, isContested: contested.includes(node) }));
      const lineOf = ({ node, disk, isContested }: (typeof shown)[number]): string =>
        `node ${node}, disk ${disk}${isContested ? ': claimed by more than one copy' : ''}\n`;
      terminal.out.writeText(renderDocument(output, { claims: shown }, () => shown.map(lineOf).join('')));
      await terminal.out.flushed();
      terminal.caution(RELEASE_WARNING);
      if (invocation.isOn('dry-run')) return;
      if (!invocation.isOn('yes')) {
        if (process.stdin.isTTY !== true)
          throw new UsageError('standard input is not a terminal: releasing requires --yes');
        const answer = await askForName(invocation, 'Remove these claims?', `"${RELEASE_ANSWER}"`);
        if (answer !== RELEASE_ANSWER) throw new UsageError(`nothing was released: the word typed was '${answer}'`);
      }
      for (const { name } of claims) await store.remove(name);
      const next = 'The running nodes claim the archive again within ten minutes, and uploads wait for that.';
      terminal.info(`Removed ${countOf(claims.length, 'claim')}. ${next}`);
    }),
};

export function rowOf({ head, topicId, firstOffset, nextOffset, objects }: FoundPartition): Row {
  const sizes = { objects: objects.length, bytes: objects.reduce((sum, { bytes }) => sum + bytes, 0) };
  const offsets = { firstOffset, nextOffset };
  return { topic: head?.topic, topicId, partition: head?.partition, ...offsets, ...sizes, gaps: gapsIn(objects) };
}
