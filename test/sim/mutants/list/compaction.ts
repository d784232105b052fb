/** Mistakes in compaction: what it removes, and how a rewritten segment replaces the old ones. */
import type { Mutant } from '../mutant.ts';

const COMPACTOR = 'src/partition/compactor.ts';
const REWRITE = 'storage/log/rewrite.ts';
const ACTIVE = 'storage/log/active-segment.ts';

export const COMPACTION_MUTANTS: readonly Mutant[] = [
  {
    id: 'latest-compacted-away',
    mistake: 'Compaction also removes the latest record of a key.',
    edits: [
      {
        file: COMPACTOR,
        from: 'if (latest !== undefined && latest > offset) return false;',
        to: 'if (latest !== undefined && latest >= offset) return false;',
      },
    ],
  },
  {
    id: 'tombstone-ages-from-append',
    mistake: 'The retention of a tombstone begins with its append, although the deleted value is still readable.',
    edits: [{ file: COMPACTOR, from: 'offset < before && atMs +', to: 'offset < before && appendTimeMs +' }],
    alone: ['compaction'],
  },
  {
    id: 'tombstone-removed-silently',
    mistake: 'A replica does not remember that it has removed a tombstone, so a returning reader gets no notice.',
    edits: [{ file: COMPACTOR, from: 'pass.removals.note(offset + 1,', to: 'pass.removals.note(0,' }],
    alone: ['compaction'],
  },
  {
    id: 'swap-before-flush',
    mistake: 'A rewritten segment replaces the old ones before its bytes are flushed.',
    edits: [
      {
        file: REWRITE,
        from: '    const made = await writing(createSegment(context, segmentId, old[0]!.before));\n',
        to: `    const made = await writing(createSegment(context, segmentId, old[0]!.before));
    made.file.writeDurable = (position, chunks) => made.file.write(position, chunks);
`,
      },
      { file: ACTIVE, from: '    await this.file.flush();\n    return end;\n', to: '    return end;\n' },
    ],
  },
];
