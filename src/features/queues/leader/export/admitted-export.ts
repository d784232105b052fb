/**
 * Converts between the admitted state of a partition and the opaque form in which backups and mirrors carry it: a head,
 * and one page for each span of offsets that has any state. A page changes only when one of its jobs does.
 *
 * The head is exported first and imported first. The target admits the records from the head's offset on again, so
 * pages may be newer than the head.
 */
import { encode, type Layout, readWhole, UnsupportedEntry, union, varint } from '../../../../machines/index.ts';
import { checkedJobOptions, JOB_DELAY_MS_MAX, LogError, TIME_MS_MAX } from '../../../../protocol/index.ts';
import {
  type AdmissionCommand,
  type Admitted,
  type AdmittedPage,
  NAME_HASH,
  type NameHash,
  OPTION_ROWS,
  RANGES,
} from '../../machine/index.ts';

export interface AdmittedPages {
  /** `first` is the first offset of the page's span. */
  readonly pages: readonly { readonly first: number; readonly bytes: Uint8Array }[];
  /** The offset at which the export continues. Absent at its end. */
  readonly next?: number | undefined;
}

const SPAN = 4_096;
/** An export returns after the page with which it reaches this many pages, or rows and ranges. */
const PAGES_MAX = 500;
const ITEMS_MAX = 2_000;

type Exported =
  | { readonly kind: 'head'; readonly secret: NameHash; readonly before: number }
  | ({ readonly kind: 'page' } & AdmittedPage);

const EXPORTED: Layout<Exported> = union<Exported>((tag) => `exported job options of kind ${tag}`, {
  head: [1, { secret: NAME_HASH, before: varint }],
  page: [2, { rows: OPTION_ROWS, skipped: RANGES }],
});

export function exportHead(secret: NameHash, before: number): Uint8Array {
  return encode(EXPORTED, { kind: 'head', secret, before });
}

export function exportPages({ table, skipped }: Admitted, from: number): AdmittedPages {
  const pages: AdmittedPages['pages'][number][] = [];
  for (let [next, items] = [from, 0]; ;) {
    const row = table.rowsIn(next, Number.POSITIVE_INFINITY, 1)[0]?.offset ?? Number.POSITIVE_INFINITY;
    const offset = Math.max(next, Math.min(row, skipped.runs(next, 1)[0]?.first ?? row));
    if (offset === Number.POSITIVE_INFINITY) return { pages };
    const first = offset - (offset % SPAN);
    if (pages.length === PAGES_MAX || items >= ITEMS_MAX) return { pages, next: first };
    next = first + SPAN;
    // The target derives the stage `free-dead` again.
    const rows = table
      .rowsIn(first, next - 1, SPAN)
      .map((row) => (row.stage === 'free-dead' ? { ...row, stage: 'free' as const } : row));
    const runs = [];
    for (
      let run = skipped.runs(first, 1)[0];
      run !== undefined && run.first < next;
      run = skipped.runs(run.last + 1, 1)[0]
    )
      runs.push({ first: Math.max(run.first, first), last: Math.min(run.last, next - 1) });
    pages.push({ first, bytes: encode(EXPORTED, { kind: 'page', rows, skipped: runs }) });
    items += rows.length + runs.length;
  }
}

/** New jobs reuse the offsets from `tail` on, so the state is cut there. @throws LogError INVALID */
export function importHeadCommand(
  bytes: Uint8Array,
  { earliest, tail }: { readonly earliest: number; readonly tail: number },
): AdmissionCommand {
  const { secret, before } = decoded(bytes, 'head');
  return { kind: 'reset-admitted', secret, before: Math.min(before, tail), logStart: earliest };
}

/** Joins small pages into one command. @throws LogError INVALID */
export function* importPagesCommands(pages: readonly Uint8Array[], tail: number): Generator<AdmissionCommand> {
  let joined: AdmittedPage = { rows: [], skipped: [] };
  for (const bytes of pages) {
    const { rows, skipped: runs } = decoded(bytes, 'page');
    const skipped = runs
      .filter(({ first }) => first < tail)
      .map((run) => ({ ...run, last: Math.min(run.last, tail - 1) }));
    const isInOrder = (rows[0]?.offset ?? Number.POSITIVE_INFINITY) > (joined.rows.at(-1)?.offset ?? -1);
    const size = joined.rows.length + joined.skipped.length;
    if (!isInOrder || (size > 0 && size + rows.length + skipped.length > ITEMS_MAX)) {
      yield { kind: 'import-admitted', ...joined };
      joined = { rows, skipped };
    } else joined = { rows: [...joined.rows, ...rows], skipped: [...joined.skipped, ...skipped] };
  }
  yield { kind: 'import-admitted', ...joined };
}

function decoded<Kind extends Exported['kind']>(bytes: Uint8Array, kind: Kind): Extract<Exported, { kind: Kind }> {
  const problem = `The exported options of jobs have no valid ${kind}: they are damaged, or from a newer version.`;
  try {
    const exported = readWhole(bytes, 'exported job options', EXPORTED.read);
    const isValid = exported.kind === 'head' || exported.rows.every(isWithinLimits);
    if (exported.kind === kind && isValid) return exported as Extract<Exported, { kind: Kind }>;
  } catch (error) {
    if (!(error instanceof UnsupportedEntry)) throw error;
  }
  throw new LogError('INVALID', problem);
}

/** The state adds durations to times, and no replica could encode a sum beyond the safe integers. */
function isWithinLimits({ offset, policy, keepNameMs, stage, untilMs }: AdmittedPage['rows'][number]): boolean {
  if (stage === 'free-dead') return false;
  try {
    if (policy !== undefined) checkedJobOptions(policy, 0);
  } catch (error) {
    if (!LogError.is(error)) throw error;
    return false;
  }
  return Number.isSafeInteger(offset) && keepNameMs <= JOB_DELAY_MS_MAX && untilMs <= TIME_MS_MAX;
}
