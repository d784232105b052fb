/** Parses cron expressions: those of crontab, and the extensions that the common Node.js schedulers share. */
import { LogError, shown } from '../errors.ts';

export interface Cron {
  readonly seconds: readonly number[];
  readonly minutes: readonly number[];
  readonly hours: readonly number[];
  /** Why the expression is misleading. It still parses, because a stored schedule may have it. */
  readonly flaw: string | undefined;
  isOn(day: Date): boolean;
}

interface Field {
  readonly name: string;
  readonly first: number;
  readonly last: number;
  /** The number of different values. The days of the week have seven, because 0 and 7 are both Sunday. */
  readonly size: number;
  /** The names of the values, starting at `first`. */
  readonly names?: readonly string[];
}

const SECOND: Field = { name: 'second', first: 0, last: 59, size: 60 };
const MINUTE: Field = { name: 'minute', first: 0, last: 59, size: 60 };
const HOUR: Field = { name: 'hour', first: 0, last: 23, size: 24 };
const DAY: Field = { name: 'day of the month', first: 1, last: 31, size: 31 };
const MONTHS = 'january february march april may june july august september october november december'.split(' ');
const MONTH: Field = { name: 'month', first: 1, last: 12, size: 12, names: MONTHS };
const WEEKDAYS = 'sunday monday tuesday wednesday thursday friday saturday'.split(' ');
const WEEKDAY: Field = { name: 'day of the week', first: 0, last: 7, size: 7, names: WEEKDAYS };

const NICKNAMES: ReadonlyMap<string, string> = new Map([
  ['@hourly', '0 * * * *'],
  ['@daily', '0 0 * * *'],
  ['@midnight', '0 0 * * *'],
  ['@weekly', '0 0 * * 0'],
  ['@monthly', '0 0 1 * *'],
  ['@yearly', '0 0 1 1 *'],
  ['@annually', '0 0 1 1 *'],
]);
const DAY_MS = 86_400_000;

export function cronError(expression: string, what: string): LogError {
  return new LogError('INVALID', `cron ${shown(expression)}: ${what}.`);
}

/** @throws LogError INVALID */
export function parseExpression(expression: string): Cron {
  if (typeof expression !== 'string') throw cronError(expression, 'it must be a string, such as "0 3 * * *"');
  return new Parser(expression).parse();
}

class Parser {
  readonly #expression: string;
  #flaw: string | undefined;

  constructor(expression: string) {
    this.#expression = expression;
  }

  parse(): Cron {
    const [second, minute, hour, day, month, weekday] = this.#fields();
    const seconds = this.#values(second, SECOND);
    const minutes = this.#values(minute, MINUTE);
    const hours = this.#values(hour, HOUR);
    const isDay = this.#days(day);
    const months = this.#values(month, MONTH);
    const isWeekday = this.#weekdays(weekday);
    // As in crontab, either field of days is enough if both are restricted.
    const needsBoth = /^[*?]/.test(day) || /^[*?]/.test(weekday);
    const isOn = (date: Date): boolean =>
      months.includes(date.getUTCMonth() + 1) &&
      (needsBoth ? isDay(date) && isWeekday(date) : isDay(date) || isWeekday(date));
    return { seconds, minutes, hours, flaw: this.#flaw, isOn };
  }

  #fields(): readonly [string, string, string, string, string, string] {
    const lower = this.#expression.trim().toLowerCase();
    const texts = (NICKNAMES.get(lower) ?? lower).split(/\s+/);
    if (texts.length !== 5 && texts.length !== 6) {
      const what = 'it needs five fields (minute, hour, day of the month, month, day of the week)';
      throw cronError(this.#expression, `${what}, or six that begin with the second, not ${texts.length}`);
    }
    return ['0', ...texts].slice(-6) as [string, string, string, string, string, string];
  }

  /** `L` is the last day of the month. */
  #days(text: string): (date: Date) => boolean {
    const parts = text.split(',');
    const hasLast = parts.includes('l');
    const days = new Set(parts.flatMap((part) => (part === 'l' ? [] : this.#range(part, DAY))));
    return (date) => days.has(date.getUTCDate()) || (hasLast && isAmongLast(date, 1));
  }

  /** `5#2` is the second Friday of the month, and `5L` the last one. */
  #weekdays(text: string): (date: Date) => boolean {
    const keys = new Set<string>();
    for (const part of text.split(',')) {
      const [, word, week] = /^(\w+)(#[1-5]|l)$/.exec(part) ?? [];
      const weekdays = word === undefined ? this.#range(part, WEEKDAY) : [this.#number(word, part, WEEKDAY)];
      for (const weekday of weekdays) keys.add(`${weekday % 7}${week ?? ''}`);
    }
    return (date) => {
      const weeks = ['', `#${Math.ceil(date.getUTCDate() / 7)}`, ...(isAmongLast(date, 7) ? ['l'] : [])];
      return weeks.some((week) => keys.has(`${date.getUTCDay()}${week}`));
    };
  }

  #values(text: string, field: Field): readonly number[] {
    return [...new Set(text.split(',').flatMap((part) => this.#range(part, field)))].sort((a, b) => a - b);
  }

  #range(part: string, field: Field): readonly number[] {
    const { name, first, last, size } = field;
    const isOpenDay = part === '?' && (field === DAY || field === WEEKDAY);
    const [, range = '', stepText] = /^([^/]+)(?:\/(\d+))?$/.exec(part) ?? [];
    const [from = '', to, ...ignored] = range === '*' || isOpenDay ? [`${first}`, `${last}`] : range.split('-');
    const begin = this.#number(from, part, field);
    // `5/10` is every tenth value from 5 on.
    const end = to !== undefined ? this.#number(to, part, field) : stepText === undefined ? begin : last;
    const step = Number(stepText ?? 1);
    if (step === 0) throw cronError(this.#expression, `the step of ${shown(part)} must be at least 1`);
    if (step > size) {
      this.#flaw ??= `the step of ${shown(part)} exceeds the ${size} values of the ${name}; use everyMs for an interval`;
    }
    if (ignored.length > 0) this.#flaw ??= `the range ${shown(part)} has more than two ends`;
    // A range such as `22-6` or `fri-mon` wraps around.
    const wraps = begin > end;
    const values: number[] = [];
    for (let value = begin; value <= (wraps ? end + size : end); value += step) {
      values.push(first + ((value - first) % size));
    }
    return values;
  }

  #number(word: string, part: string, { name, first, last, names = [] }: Field): number {
    const named = names.findIndex((full) => word === full || word === full.slice(0, 3));
    if (named >= 0) return first + named;
    const value = /^\d+$/.test(word) ? Number(word) : Number.NaN;
    if (value >= first && value <= last) return value;
    const allowed = `${first} to ${last}${names.length > 0 ? ', or a name' : ''}`;
    throw cronError(this.#expression, `${shown(part)} is not valid for the ${name}, which takes ${allowed}`);
  }
}

/** Whether a date is one of the last `days` days of its month. */
function isAmongLast(date: Date, days: number): boolean {
  return new Date(date.getTime() + days * DAY_MS).getUTCMonth() !== date.getUTCMonth();
}
