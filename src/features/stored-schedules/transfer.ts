/** The form in which backups and mirrors carry a stored schedule. An import trusts none of it. */
import { parseJson } from '../../base/json.ts';
import {
  type ExportedSchedule,
  FIELD_CHECKS,
  LogError,
  objectOf,
  TIME_MS_MAX,
  TOKEN_BYTES_MAX,
} from '../../protocol/index.ts';
import { decodeState, encodeState, runAfter, type ScheduleState, type Series } from '../../protocol/schedule/index.ts';
import type { Author, Definition, Row } from './machine/index.ts';
import type { NewProgress } from './rows.ts';
import { jobOf, storedRecordOf } from './stored-record.ts';

export interface Carried {
  readonly definition: Omit<Definition, 'topic' | 'groupId'>;
  readonly progress: NewProgress;
}

const FIELDS = [
  'record',
  'maxRuns',
  'author',
  'importers',
  'state',
  'pausedBy',
  'skipUntilMs',
  'isRevoked',
  'finishedMs',
];
const STATE_CHARS_MAX = 16 * 1024;
const IMPORTERS_MAX = 16;
/** With this limit, the largest row still fits into a page. */
const IMPORTERS_BYTES_MAX = 64 * 1024;

/** The producer id is a secret, and the target means nothing in another cluster. */
export function exported({ name, definition, progress }: Row): ExportedSchedule {
  const { topic, groupId: _, ...defined } = definition;
  const { nextMs: _next, state, ...others } = progress;
  const text = Buffer.from(encodeState({ ...state, id: '', target: undefined })).toString();
  const data = JSON.stringify({ ...defined, ...others, state: text });
  return { name, topic, isInFlight: state.target !== undefined, data };
}

/**
 * @param importer The caller, unless it is an administrator.
 * @throws LogError INVALID, TOO_LARGE
 */
export function carriedIn(data: string, producerId: string, importer: Author | undefined): Carried {
  const given = objectOf(parseJson(Buffer.from(data), 'a schedule'), FIELDS, 'a schedule');
  const optional = <T>(field: string, check: (value: unknown, name: string) => T): T | undefined =>
    given[field] === undefined ? undefined : check(given[field], field);
  const { state: text, pausedBy } = given;
  const state = typeof text === 'string' && text.length <= STATE_CHARS_MAX ? decodeState(Buffer.from(text)) : undefined;
  if (state === undefined) throw new LogError('INVALID', 'state is not the state of a schedule');
  if (pausedBy !== undefined && pausedBy !== 'user' && pausedBy !== 'restore') {
    throw new LogError('INVALID', 'pausedBy must be user or restore');
  }
  return {
    definition: {
      record: storedRecordOf(jobOf(given.record)),
      maxRuns: optional('maxRuns', FIELD_CHECKS.count),
      author: authorOf(given.author, 'author'),
      importers: importersOf(given.importers ?? [], importer),
    },
    progress: {
      state: stateOf(state, producerId),
      pausedBy,
      skipUntilMs: optional('skipUntilMs', timeOf),
      isRevoked: optional('isRevoked', FIELD_CHECKS.flag) || undefined,
      finishedMs: optional('finishedMs', timeOf),
    },
  };
}

/**
 * The rules of schedules rely on more than decodeState() checks: each owed period has a run, the periods are in order,
 * and times are whole numbers. With a fraction, rounding can make a run its own successor.
 */
function stateOf(given: ScheduleState, id: string): ScheduleState {
  const { missed = 'one', runs, abandoned } = given;
  const [lastMs, failedMs] = [given.lastMs, given.failedMs].map((ms) => ms && Math.floor(ms));
  const series = seriesOf(given);
  const owed = given.owed?.map((period) => ({ ...seriesOf(period), untilMs: Math.floor(period.untilMs) }));
  for (const [at, period] of owed?.entries() ?? []) {
    if (runAfter(period) <= period.untilMs && period.untilMs < runAfter(owed![at + 1] ?? series)) continue;
    throw new LogError('INVALID', 'state has owed periods that are empty or out of order');
  }
  return { ...series, missed, id, runs, lastMs, abandoned, failedMs, owed };
}

function seriesOf({ cron, everyMs, timeZone = 'UTC', afterMs }: Series): Series {
  if (typeof timeZone !== 'string') throw new LogError('INVALID', 'timeZone must be a string');
  return { cron, everyMs, timeZone, afterMs: Math.floor(afterMs) };
}

function timeOf(value: unknown, name: string): number {
  // Cron expressions are evaluated up to 41 years beyond it.
  if (typeof value === 'number' && value >= 0 && value <= TIME_MS_MAX / 100) return value;
  throw new LogError('INVALID', `${name} must be a time in ms since the epoch`);
}

function importersOf(given: unknown, latest: Author | undefined): readonly Author[] | undefined {
  if (!Array.isArray(given)) throw new LogError('INVALID', 'importers must be a list');
  const importers = given
    .map((one) => authorOf(one, 'an importer'))
    .filter(({ kind, name }) => kind !== latest?.kind || name !== latest.name)
    .concat(latest ?? []);
  if (importers.length > IMPORTERS_MAX || Buffer.byteLength(JSON.stringify(importers)) > IMPORTERS_BYTES_MAX) {
    throw new LogError('INVALID', 'Too many users have imported it since it was stored.');
  }
  return importers.length === 0 ? undefined : importers;
}

function authorOf(value: unknown, field: string): Author {
  const { kind, name, ...given } = objectOf(value, ['kind', 'name', 'isForwarded', 'issuedAtMs', 'claims'], field);
  if (typeof name !== 'string' || name.length > TOKEN_BYTES_MAX) throw new LogError('INVALID', `${field} has no name`);
  if (kind === 'owner' || kind === 'user') return { kind, name };
  if (kind === 'anonymous') return { kind, name, isForwarded: FIELD_CHECKS.flag(given.isForwarded, 'isForwarded') };
  if (kind !== 'issuer') throw new LogError('INVALID', `${field} is of an unknown kind`);
  const lists = Object.entries(Object(given.claims) as object);
  const claims = Object.fromEntries(lists.map(([path, texts]) => [path, FIELD_CHECKS.texts(texts, 'claims')]));
  if (JSON.stringify(claims).length > 4 * TOKEN_BYTES_MAX)
    throw new LogError('INVALID', `${field} has too many claims`);
  return { kind, name, issuedAtMs: timeOf(given.issuedAtMs, 'issuedAtMs'), claims };
}
