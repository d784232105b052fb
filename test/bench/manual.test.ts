import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type Machine, repositoryRoot } from '../../bench/machine.ts';
import { loadMeasured, measurePlan } from '../../bench/manual/measure.ts';
import { type Measured, missingFigures, renderPage } from '../../bench/manual/page.ts';
import { type OwnStep, PLAN } from '../../bench/manual/plan.ts';
import { ratioOf } from '../../bench/peers/ratios.ts';
import { figureOf } from '../../bench/result.ts';
import { optionValues } from '../../bench/scenario.ts';
import { type Outcome, runScenarioProcess } from '../../bench/scenario-process.ts';
import { SCENARIOS } from '../../bench/scenarios/index.ts';
import { delay, resultOf, speed } from './results.ts';

const PAGE = readFileSync(join(repositoryRoot(), 'docs/performance.md'), 'utf8');
const MACHINE = resultOf([]).machine;

const stepOf = (command: string, ...rows: OwnStep['rows']): OwnStep => ({ command, seconds: 10, section: 'log', rows });

const PRODUCE: Measured = {
  step: stepOf('produce --repeats 3', ['Both', 'acknowledged', 'p50'], ['Absent', 'p99'], ['Time', 'p50']),
  result: resultOf([speed([1_234_567, 987_654, 1_050_000]), delay([0.5678])]),
};

function block(page: string, name: string): string[] {
  return page.split(`<!--bench:${name}-->`)[1]!.split(`<!--/bench:${name}-->`)[0]!.trim().split('\n');
}

describe('the page', () => {
  test('has the origin, commands, medians and ranges, and leaves out what was not measured', () => {
    const page = renderPage(PAGE, [PRODUCE]);
    expect(block(page, 'machine')[0]).toBe(
      'Measured at commit `abcdef0` on Test CPU, 2 cores, 8 GiB, linux 6.1 x64, ext4, Node.js v20.19.0.',
    );
    expect(block(page, 'log').slice(2)).toEqual([
      '| `produce --repeats 3` | Both | 1.05M records/s (988K–1.23M); 0.57 ms |',
      '|| Time | 0.57 ms |',
    ]);
    expect(missingFigures(PRODUCE)).toEqual(['p99']);
    expect(block(page, 'ratios')).toEqual(['Not measured.']);
  });

  test('keeps its prose, and does not change when it is written again', () => {
    const prose = (text: string): string => text.replaceAll(/<!--bench:[\s\S]*?<!--\/bench:/g, '');
    const page = renderPage(PAGE, [PRODUCE]);
    expect(prose(page)).toBe(prose(PAGE));
    expect(renderPage(page, [PRODUCE])).toBe(page);
  });

  test('inverts ratios of times, and marks where the peer wins', () => {
    const sides = { peer: 'Other 1.2', client: 'other.js 3.4', logdrive: [4, 8, 6], theirs: [2, 2, 2] };
    const ms = { unit: 'ms', better: 'lower' } as const;
    const ratios = [
      ratioOf({ ...sides, spec: { name: 'produce 100 B', unit: 'records/s', better: 'higher' } }),
      ratioOf({ ...sides, spec: { name: 'one in flight p50', ...ms } }),
    ];
    const figures = [
      figureOf({ name: 'failover gap: logdrive, flushed; its client, beside Other 1.2', ...ms }, [80]),
      figureOf({ name: 'failover gap: Other 1.2; other.js 3.4', ...ms }, [3_000]),
    ];
    const step = { command: 'peers --only other', seconds: 10, peer: 'Other' };
    const page = renderPage(PAGE, [{ step, result: resultOf(figures, { ratios }) }]);
    expect(block(page, 'ratios').slice(2)).toEqual([
      '| Other: other.js 3.4 | 3 (2–4) ||| **0.33 (0.25–0.5)** ||||||||',
    ]);
    expect(block(page, 'peers').slice(2)).toEqual(['| `peers --only other` | Other 1.2 | 3,000 ms; 80 ms |']);
  });

  test("shows both sides of a job queue's loads below their durability, with all ratios in one direction", () => {
    const sides = { peer: 'Store 7, not flushed', client: 'Jobs 5', logdrive: [4], theirs: [2] };
    const measured = [
      { command: 'peers --only jobs', spec: { name: 'bulk', unit: 'jobs/s', better: 'higher' } as const },
      { command: 'job-list', spec: { name: 'listing', unit: 'ms', better: 'lower' } as const },
    ].map(({ command, spec }) => ({
      step: { ...stepOf(command), section: 'queues' as const },
      result: resultOf([], { ratios: [ratioOf({ ...sides, spec })] }),
    }));
    expect(block(renderPage(PAGE, measured), 'queues')).toEqual([
      '**Jobs 5** on Store 7, not flushed.',
      'logdrive: fsync on a majority of 3 nodes. Measured with `peers --only jobs`, `job-list`.',
      '',
      "| Load | logdrive | Jobs 5 | logdrive's advantage |",
      '|---|---|---|---|',
      '| bulk | 4 jobs/s | 2 jobs/s | 2 |',
      '| listing | 4 ms | 2 ms | **0.5** |',
    ]);
  });

  test('joins the steps that measure one system and client in one row', () => {
    const measured = ['produce 100 B', '1,000 partitions'].map((name, at) => {
      const spec = { name, unit: 'records/s', better: 'higher' } as const;
      const ratios = [ratioOf({ spec, peer: 'Other 1.2', client: 'other.js', logdrive: [4 + at], theirs: [2] })];
      return { step: { command: `peers ${at}`, seconds: 10, peer: 'Other' }, result: resultOf([], { ratios }) };
    });
    expect(block(renderPage(PAGE, measured), 'ratios').slice(2)).toEqual(['| Other: other.js | 2 |||||||||| 2.5 |']);
  });

  test.each([{ commit: '1234567' }, { cpu: 'Other CPU' }, { node: 'v24.0.0' }])('refuses to mix in %j', (change) => {
    const other = { ...PRODUCE, result: resultOf([], { machine: { ...MACHINE, ...change } }) };
    expect(() => renderPage(PAGE, [PRODUCE, other])).toThrow('mix commits or machines');
  });

  test('is not written without results or markers', () => {
    expect(() => renderPage(PAGE, [])).toThrow('no results');
    expect(() => renderPage('# Performance\n', [PRODUCE])).toThrow('lacks the markers');
  });
});

test.each(PLAN.map(({ command }) => command))('the plan names a scenario and valid options in "%s"', (command) => {
  const [name, ...options] = command.split(' --');
  const scenario = SCENARIOS.find((each) => each.name === name)!;
  const given: Record<string, string> = Object.fromEntries(options.map((option) => option.split(' ')));
  expect(Object.keys({ ...scenario.options, ...scenario.texts })).toEqual(expect.arrayContaining(Object.keys(given)));
  optionValues(scenario.options, given);
  if (given.only !== undefined) scenario.texts!.only!.check!(given.only);
});

describe('a run of the plan', () => {
  const plan = ['a', 'b', 'c'].map((command) => stepOf(command));
  let out = '';
  beforeEach(async () => {
    out = await mkdtemp(join(tmpdir(), 'logdrive-test-'));
  });
  afterEach(() => rm(out, { recursive: true }));

  /** Each step takes 10 s and stores a result. @returns the steps that ran, with their time limits. */
  async function run(
    outcomes: Record<string, Outcome>,
    machine: Machine = MACHINE,
    budgetMs = 100_000,
    again?: OwnStep[],
  ) {
    const ran: string[] = [];
    await measurePlan(plan, {
      out,
      budgetMs,
      again,
      nowMs: () => ran.length * 10_000,
      machine: async () => machine,
      log: () => undefined,
      async run([name, , dir], limitMs) {
        ran.push(`${name} ${limitMs}`);
        mkdirSync(dir!);
        writeFileSync(join(dir!, 'result.json'), JSON.stringify(resultOf([delay([1])], { machine })));
        return outcomes[name!] ?? 'done';
      },
    });
    return ran;
  }

  test('continues after a failure, and later measures only what is missing', async () => {
    expect(await run({ a: 'failed', b: 'timed out' })).toEqual(['a 30000', 'b 30000', 'c 30000']);
    expect(await run({ a: 'interrupted' })).toEqual(['a 30000']);
    expect(await run({})).toEqual(['a 30000', 'b 30000']);
    expect((await loadMeasured(plan, out)).map(({ step }) => step)).toEqual(plan);
  });

  test('repeats a stored step alone, but not at another commit', async () => {
    await run({ a: 'failed' });
    await expect(run({}, { ...MACHINE, commit: '1234567' }, 100_000, [plan[1]!])).rejects.toThrow('has results of');
    expect(await run({}, MACHINE, 100_000, [plan[1]!])).toEqual(['b 30000']);
    expect((await loadMeasured(plan, out)).map(({ step }) => step.command)).toEqual(['b', 'c']);
  });

  test('keeps to its time', async () => {
    expect(await run({}, MACHINE, 25_000)).toEqual(['a 25000', 'b 15000']);
  });

  test('refuses uncommitted changes, and the results of another commit', async () => {
    await expect(run({}, { ...MACHINE, commit: 'abcdef0+' })).rejects.toThrow('uncommitted changes');
    await run({ b: 'failed' });
    await expect(run({}, { ...MACHINE, commit: '1234567' })).rejects.toThrow('has results of commit `abcdef0`');
  });
});

test('a process is stopped at its time limit', async () => {
  expect(await runScenarioProcess(['--eval', 'setInterval(() => {}, 1000)'], 1)).toBe('timed out');
  expect(await runScenarioProcess(['--eval', 'process.exit(1)'])).toBe('failed');
});
