/** The times of cron expressions, also on the days when the clocks change. */
import { describe, expect, test } from 'vitest';
import { nextRun, parseCron } from '../../../src/protocol/schedule/index.ts';

/** The runs after a time, as ISO texts without seconds. */
function runs(expression: string, timeZone: string, after: string, count: number): string[] {
  const cron = parseCron(expression);
  let atMs = Date.parse(after);
  return Array.from({ length: count }, () => {
    atMs = nextRun(cron, timeZone, atMs);
    return new Date(atMs).toISOString().replace(':00.000Z', 'Z');
  });
}

describe('an expression', () => {
  test.each([
    ['0 3 * * *', ['2026-01-30T03:00Z', '2026-01-31T03:00Z', '2026-02-01T03:00Z']],
    ['*/20 8-9 * * *', ['2026-01-30T08:00Z', '2026-01-30T08:20Z', '2026-01-30T08:40Z']],
    ['5/25 * * * *', ['2026-01-29T12:05Z', '2026-01-29T12:30Z', '2026-01-29T12:55Z']],
    ['0 0 31 * *', ['2026-01-31T00:00Z', '2026-03-31T00:00Z', '2026-05-31T00:00Z']],
    ['0 0 * * mon,7', ['2026-02-01T00:00Z', '2026-02-02T00:00Z', '2026-02-08T00:00Z']],
    ['0 0 1 * Fri', ['2026-01-30T00:00Z', '2026-02-01T00:00Z', '2026-02-06T00:00Z']],
    ['0 0 29 2 *', ['2028-02-29T00:00Z', '2032-02-29T00:00Z', '2036-02-29T00:00Z']],
    ['0 0 L * *', ['2026-01-31T00:00Z', '2026-02-28T00:00Z', '2026-03-31T00:00Z']],
    ['0 0 * * 5L', ['2026-01-30T00:00Z', '2026-02-27T00:00Z', '2026-03-27T00:00Z']],
    ['0 0 ? * SUN#2', ['2026-02-08T00:00Z', '2026-03-08T00:00Z', '2026-04-12T00:00Z']],
    ['10,40 0 13 * * *', ['2026-01-29T13:00:10.000Z', '2026-01-29T13:00:40.000Z', '2026-01-30T13:00:10.000Z']],
    ['@monthly', ['2026-02-01T00:00Z', '2026-03-01T00:00Z', '2026-04-01T00:00Z']],
  ])('%s', (expression, expected) => {
    expect(runs(expression, 'UTC', '2026-01-29T12:00:00Z', 3)).toEqual(expected);
  });

  test.each([
    ['0 9 * * sat-sun', '0 9 * * 6,7'],
    ['0 9 * * Mon-Sun', '0 9 * * *'],
    ['0 9 * * fri-mon', '0 9 * * 5,6,0,1'],
    ['0 9 * * 7-2', '0 9 * * 0-2'],
    ['0 22-6/2 * * *', '0 22,0,2,4,6 * * *'],
    ['0 0 30-2 nov-feb *', '0 0 30,31,1,2 11,12,1,2 *'],
    ['0 9 * April Monday-Friday', '0 9 * apr mon-fri'],
    ['0 0 9 1 * ?', '0 9 1 * *'],
    ['@DAILY', '@daily'],
  ])('%s is %s', (extended, plain) => {
    const runsOf = (expression: string): string[] => runs(expression, 'UTC', '2026-01-29T12:00:00Z', 20);
    expect(runsOf(extended)).toEqual(runsOf(plain));
  });

  test('that is misleading keeps its times, and has a flaw', () => {
    const flawed = ['*/61 * * * *', '0 */25 * * *', '0 0 */32 * *', '0 0 1 */13 *', '0 0 * * */8', '1-2-3 * * * *'];
    const sound = ['*/60 */24 */31 */12 */7', '10-20/30 * * * *'];
    expect([...flawed, ...sound].filter((expression) => parseCron(expression).flaw !== undefined)).toEqual(flawed);
    expect(runs('*/90 * * * *', 'UTC', '2026-01-29T12:00:00Z', 2)).toEqual(['2026-01-29T13:00Z', '2026-01-29T14:00Z']);
  });

  test.each([
    '',
    '* * * *',
    '60 * * * *',
    '0 24 * * *',
    '0 0 30 2 *',
    '0 0 * * 5#6',
    '0 0 * * L',
    '0 0 15W * *',
    '0 12 * * ? *',
    '0 12 ? * mon *',
    'constructor',
    '*/0 * * * *',
    'a b c d e',
    '@reboot',
  ])('%j is refused', (expression) => expect(() => parseCron(expression)).toThrow('cron '));
});

describe('when the clocks change', () => {
  // 02:00 becomes 03:00 in March; 03:00 becomes 02:00 in October.
  test.each([
    ['30 2 * * *', 'Europe/Berlin', '2026-03-28T12:00:00Z', ['2026-03-29T01:00Z', '2026-03-30T00:30Z']],
    ['30 2 * * *', 'Europe/Berlin', '2026-10-24T12:00:00Z', ['2026-10-25T00:30Z', '2026-10-26T01:30Z']],
    [
      '0 */2 * * *',
      'Europe/Berlin',
      '2026-10-24T21:00:00Z',
      ['2026-10-24T22:00Z', '2026-10-25T00:00Z', '2026-10-25T03:00Z'],
    ],
    [
      '30 * * * *',
      'Europe/Berlin',
      '2026-10-25T00:00:00Z',
      ['2026-10-25T00:30Z', '2026-10-25T01:30Z', '2026-10-25T02:30Z'],
    ],
    [
      '0 */1 * * *',
      'Europe/Berlin',
      '2026-10-24T23:30:00Z',
      ['2026-10-25T00:00Z', '2026-10-25T01:00Z', '2026-10-25T02:00Z'],
    ],
    ['30 * * * *', 'Europe/Berlin', '2026-03-29T00:00:00Z', ['2026-03-29T00:30Z', '2026-03-29T01:30Z']],
    // Midnight is skipped in September, and comes twice in April.
    ['0 0 * * *', 'America/Santiago', '2026-09-05T12:00:00Z', ['2026-09-06T04:00Z', '2026-09-07T03:00Z']],
    ['30 23 * * *', 'America/Santiago', '2026-04-04T12:00:00Z', ['2026-04-05T02:30Z', '2026-04-06T03:30Z']],
    // By half an hour: 02:00 becomes 02:30 in October, and 01:30 in April.
    ['15 2 * * *', 'Australia/Lord_Howe', '2026-10-03T00:00:00Z', ['2026-10-03T15:30Z', '2026-10-04T15:15Z']],
    ['45 1 * * *', 'Australia/Lord_Howe', '2026-04-04T00:00:00Z', ['2026-04-04T14:45Z', '2026-04-05T15:15Z']],
    ['*/30 * * * *', 'Australia/Lord_Howe', '2026-10-03T15:00:00Z', ['2026-10-03T15:30Z', '2026-10-03T16:00Z']],
  ])('%s in %s, after %s', (expression, timeZone, after, expected) => {
    expect(runs(expression, timeZone, after, expected.length)).toEqual(expected);
  });

  test.each(['Europe/Berlin', 'America/Santiago', 'Australia/Lord_Howe'])(
    'each time of a day comes once a day in %s',
    (timeZone) => {
      const [from, until] = [Date.UTC(2026, 0), Date.UTC(2027, 0)];
      for (const expression of ['0 0 * * *', '15 2 * * *', '30 2 * * *', '45 1 * * *', '30 23 * * *', '0 3 * * *']) {
        const cron = parseCron(expression);
        let count = 0;
        for (let atMs = nextRun(cron, timeZone, from); atMs < until; atMs = nextRun(cron, timeZone, atMs)) count += 1;
        expect([expression, count]).toEqual([expression, 365]);
      }
    },
  );

  test('an unknown time zone is refused', () => {
    expect(() => nextRun(parseCron('0 3 * * *'), 'Europe/Atlantis', 0)).toThrow(
      'timeZone "Europe/Atlantis" is not known',
    );
  });
});
