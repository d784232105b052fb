/** Mistakes in the index by stream, and in the checks of appends that use it. */
import type { Mutant } from '../mutant.ts';

const INDEX = 'src/partition/streams/stream-index.ts';
const QUEUE = 'src/partition/replication/append-queue.ts';

export const STREAM_MUTANTS: readonly Mutant[] = [
  {
    id: 'only-first-version-checked',
    mistake: 'A leader compares only the first version of a batch for several streams.',
    edits: [
      {
        file: 'src/partition/streams/append-check.ts',
        from: 'version] of wanted)',
        to: 'version] of wanted.slice(0, 1))',
      },
    ],
    alone: ['several-streams'],
  },
  {
    id: 'snapshot-outlives-deletion',
    mistake: 'A fold continues from the snapshot of a stream that was deleted since.',
    edits: [
      {
        file: 'src/protocol/fold-start.ts',
        from: 'await pageAfter(log, position)',
        to: 'await log.page({ ...position, seen: undefined })',
      },
    ],
    alone: ['several-streams'],
  },
  {
    id: 'deletion-misses-new-timers',
    mistake: 'The index of waiting keys misses the delayed records that were accepted after it was built.',
    edits: [
      {
        file: 'src/features/later/leader.ts',
        from: 'this.#appends.delete(appended);\n      this.#keys.onAppended(bucketAt(dueMs));',
        to: 'this.#appends.delete(appended);',
      },
    ],
    alone: ['erasure'],
  },
  {
    id: 'deletion-passes-outbox',
    mistake: 'A stream is deleted while an open outbox transaction has a record for it.',
    edits: [
      {
        file: 'src/features/later/delayed-records.ts',
        from: 'await this.outboxes.findWaiting(groupId, wanted);',
        to: '',
      },
    ],
    alone: ['erasure'],
  },
  {
    id: 'streams-checked-as-committed',
    mistake: 'A leader compares the version of an append with committed records alone.',
    edits: [
      {
        file: INDEX,
        from: 'row(key: Uint8Array, logStart: Offset, end: Offset = Number.POSITIVE_INFINITY)',
        to: 'row(key: Uint8Array, logStart: Offset, end: Offset = this.#committed)',
      },
    ],
  },
  {
    id: 'stream-page-outlives-deletion',
    mistake: 'The cached page of a stream is served after a deletion or trim has moved the start of that stream.',
    edits: [
      {
        file: 'src/partition/streams/page-builder.ts',
        from: 'pageKey(name, Math.max(offset, first))',
        to: 'pageKey(name, offset > first ? offset : 0)',
      },
    ],
    alone: ['streams'],
  },
  {
    id: 'gathered-batch-overreaches',
    mistake: 'A batch that was gathered from disk is also taken for the offset after it.',
    edits: [
      {
        file: 'src/partition/streams/disk-batches.ts',
        from: 'wanted[at]! < read.nextOffset',
        to: 'wanted[at]! <= read.nextOffset',
      },
    ],
    alone: ['streams'],
  },
  {
    id: 'stream-part-missed',
    mistake: 'A read of a batch in parts skips a part that follows another one.',
    edits: [
      {
        file: 'src/partition/streams/large-batches.ts',
        from: 'if (last?.to === part) last.to += WORDS;',
        to: 'if (last?.to === part) continue;',
      },
    ],
    alone: ['streams'],
  },
  {
    id: 'cached-batch-overreaches',
    mistake: 'A cached batch is also returned for the offset after it.',
    edits: [
      {
        file: 'src/partition/state/read-cache.ts',
        from: 'offset >= slot.item.nextOffset',
        to: 'offset > slot.item.nextOffset',
      },
    ],
    alone: ['streams'],
  },
  {
    id: 'refused-by-uncommitted',
    mistake: 'A leader refuses an append because of a record that is not committed and may vanish.',
    edits: [
      {
        file: QUEUE,
        from: 'by === undefined || by < state.highWatermark ? undefined : pending.holding(by)',
        to: 'undefined as ReturnType<typeof pending.holding>',
      },
    ],
  },
  {
    id: 'live-stream-trimmed',
    mistake: 'The trim of deleted streams keeps only the records that belong to no stream.',
    edits: [
      {
        file: 'src/features/streams/reclaim-pass.ts',
        from: 'policy.keepsCursors === true ? page :',
        to: 'policy.keepsCursors === true ? page.filter(({ stream }) => stream === undefined) :',
      },
    ],
    alone: ['streams', 'trim-deleted'],
  },
];
