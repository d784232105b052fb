/** Mistakes in storage: what counts as durable, what a crash leaves, what recovery trusts. */
import type { Mutant } from '../mutant.ts';

const ACTIVE = 'storage/log/active-segment.ts';
const COMMIT = 'storage/log/group-commit.ts';
const HARD_STATE = 'storage/log/hard-state.ts';
const RECOVERY = 'storage/log/recovery.ts';
const SCAN = 'storage/log/segment-scan.ts';
const SMALL = 'storage/disk/small-file.ts';

export const STORAGE_MUTANTS: readonly Mutant[] = [
  {
    id: 'retention-counts-compressed-bytes',
    mistake: 'Retention by bytes counts a compressed batch as it is stored.',
    alone: ['plain-sizes'],
    edits: [{ file: 'storage/log/stored-segment.ts', from: 'dataEnd) + savedBytes,', to: 'dataEnd),' }],
  },
  {
    id: 'restart-forgets-plain-sizes',
    mistake: 'The manifest does not store what compression has saved.',
    alone: ['plain-sizes'],
    edits: [{ file: 'storage/log/manifest.ts', from: 'savings.some((bytes) => bytes > 0)', to: 'false' }],
  },
  {
    id: 'deletion-not-resumed',
    mistake: 'The files that a crash has left during their background deletion stay forever.',
    alone: ['crash-in-deletion'],
    edits: [{ file: 'storage/log/log.ts', from: 'this.#unlisted.add(recovered.unlisted);', to: '' }],
  },
  {
    id: 'deletion-before-manifest',
    mistake: 'The background deletion of trimmed segments begins while the manifest still lists them.',
    alone: ['crash-in-deletion'],
    edits: [
      {
        file: 'storage/log/segments.ts',
        from: 'if (dropped.length === 0) return;',
        to: 'if (dropped.length === 0) return; this.#unlist(dropped);',
      },
    ],
  },
  {
    id: 'frame-not-flushed',
    mistake: 'Entries are written and reported durable without a flush.',
    edits: [
      {
        file: ACTIVE,
        from: 'this.file.writeDurable(position, [frame, ...chunks], thread)',
        to: 'this.file.write(position, [frame, ...chunks])',
      },
    ],
  },
  {
    id: 'hard-state-without-vote',
    mistake: 'Recovery restores the term and forgets the vote.',
    edits: [
      {
        file: HARD_STATE,
        from: 'votedFor: fields.u8() === 0 ? undefined : fields.text() } };',
        to: 'votedFor: undefined } };',
      },
    ],
  },
  {
    id: 'flush-tried-again',
    mistake: 'After a failed write another flush is tried, and its success is trusted.',
    edits: [
      {
        file: ACTIVE,
        from: 'this.file.writeDurable(position, [frame, ...chunks], thread)',
        to: 'this.file.writeDurable(position, [frame, ...chunks], thread).catch(() => this.file.flush())',
      },
    ],
  },
  {
    id: 'no-directory-flush-after-rename',
    mistake: 'The directory is not flushed after a rename.',
    edits: [
      {
        file: SMALL,
        from: '  await disk.rename(temporary, path);\n  await sync();',
        to: '  await disk.rename(temporary, path);',
      },
    ],
  },
  {
    id: 'damage-taken-for-end',
    mistake: 'A frame with a wrong checksum counts as the end of the log, although valid frames follow it.',
    edits: [
      {
        file: SCAN,
        from: 'const next = await this.#findFrame(this.#position + 1);',
        to: 'const next = undefined as FrameHeader | undefined;',
      },
    ],
  },
  {
    id: 'torn-end-kept',
    mistake: 'A torn end is not truncated: new entries are written behind it.',
    edits: [
      {
        file: RECOVERY,
        from: 'if (scan.tornBytes > 0) await active.file.setBytes(scan.dataEnd);',
        to: '',
      },
      {
        file: RECOVERY,
        from: '    dataEnd: scan.dataEnd,\n    frames: scan.frames,\n    isProven',
        to: '    dataEnd: scan.dataEnd + scan.tornBytes,\n    frames: scan.frames,\n    isProven',
      },
      {
        file: RECOVERY,
        from: 'fileBytes: scan.tornBytes > 0 ? scan.dataEnd : active.fileBytes,',
        to: 'fileBytes: active.fileBytes,',
      },
    ],
  },
  {
    id: 'cut-undone-by-crash',
    mistake: 'A truncation happens only in memory: after a crash the entries are back.',
    edits: [
      {
        file: COMMIT,
        from: '    if (active.last.index > point.index) {\n      const isBoundary',
        to: '    if (active.last.index > point.index + 1_000_000) {\n      const isBoundary',
      },
    ],
  },
  {
    id: 'packed-copy-not-flushed',
    mistake: 'A packed copy replaces its segment without a flush.',
    edits: [{ file: 'storage/log/segment-copy.ts', from: '      await this.#file.flush();\n', to: '' }],
  },
  {
    id: 'payload-check-skipped',
    mistake: 'Payloads are accepted without their checksum.',
    edits: [
      {
        file: 'storage/log/format.ts',
        from: 'export function isPayloadIntact(header: EntryHeader, payload: Uint8Array): boolean {\n',
        to: 'export function isPayloadIntact(header: EntryHeader, payload: Uint8Array): boolean {\n  if (header.index > 0 || payload.length > 0) return true;\n',
      },
    ],
  },
];
