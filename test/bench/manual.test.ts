import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { repeatFor } from '../../bench/kafka/transfer.ts';
import { type Machine, repositoryRoot } from '../../bench/machine.ts';
import { loadMeasured, measurePlan } from '../../bench/manual/measure.ts';
import { type Measured, missingFigures, renderPage, renderReadme } from '../../bench/manual/page.ts';
import { PLAN, type Step } from '../../bench/manual/plan.ts';
import { ratioOf } from '../../bench/peers/ratios.ts';
import { optionValues } from '../../bench/scenario.ts';
import { type Outcome, runScenarioProcess } from '../../bench/scenario-process.ts';
import { windowsOf } from '../../bench/scenarios/bullmq.ts';
import { SCENARIOS } from '../../bench/scenarios/index.ts';
import { turns } from '../../bench/turns.ts';
import { delay, resultOf, speed } from './results.ts';

const PAGE = readFileSync(join(repositoryRoot(), 'docs/performance.md'), 'utf8');
const README = readFileSync(join(repositoryRoot(), 'README.md'), 'utf8');
const MACHINE = resultOf([]).machine;

const stepOf = (command: string, ...rows: Step['rows']): Step => ({
  command,
  seconds: 10,
  section: 'log',
  rows,
  comparisons: [],
});

const PRODUCE: Measured = {
  step: stepOf('produce --repeats 3', ['Both', 'acknowledged', 'p50'], ['Absent', 'p99'], ['Time', 'p50']),
  result: resultOf([speed([1_234_567, 987_654, 1_050_000]), delay([0.5678])]),
};

/** A rate that logdrive wins, and a time that it loses. The README shows the time. */
function comparison(seconds: number, logdrive: readonly number[], theirs = logdrive.map(() => 2)): Measured {
  const sides = { peer: 'Other 1.2', client: 'other.js 3.4', logdrive, theirs };
  const ratios = [
    ratioOf({ ...sides, spec: { name: 'rate', unit: 'jobs/s', better: 'higher' } }),
    ratioOf({ ...sides, spec: { name: 'time', unit: 'ms', better: 'lower' } }),
  ];
  const comparisons = ratios.map(({ work }) => ({
    label: `A ${work}`,
    work,
    nodes: 3,
    other: 'Other',
    isInReadme: work === 'time',
  }));
  return {
    step: { ...stepOf('peers --only other'), comparisons },
    result: resultOf([], { ratios, options: { seconds } }),
  };
}

function headline(seconds: number, samples: number[]): Measured {
  return {
    step: { ...stepOf('http'), headline: { label: 'Alone', figure: 'acknowledged', nodes: 3 } },
    result: resultOf([speed(samples)], { options: { seconds } }),
  };
}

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
    expect(block(page, 'logs')).toEqual(['Not measured.']);
  });

  test('keeps its prose, and does not change when it is written again', () => {
    const prose = (text: string): string => text.replaceAll(/<!--bench:[\s\S]*?<!--\/bench:/g, '');
    const page = renderPage(PAGE, [PRODUCE]);
    expect(prose(page)).toBe(prose(PAGE));
    expect(renderPage(page, [PRODUCE])).toBe(page);
  });

  test('shows both sides, inverts ratios of times, and marks where the peer wins', () => {
    const page = renderPage(PAGE, [comparison(5, [4, 8, 6, 6, 6])]);
    expect(block(page, 'log').slice(2)).toEqual([
      '| A rate | 3 | 6 jobs/s | Other | 2 jobs/s | 3 (2–4) |',
      '| A time | 3 | 6 ms | Other | 2 ms | **0.33 (0.25–0.5)** |',
    ]);
    expect(block(page, 'peers').slice(2)).toEqual(['| `peers --only other` | Other 1.2 | other.js 3.4 |']);
  });

  test('divides the figures of a row, also if most pairs point the other way', () => {
    const page = renderPage(PAGE, [comparison(5, [2, 3, 6, 8, 9], [4, 4, 4, 10, 10])]);
    expect(block(page, 'log').slice(2)).toEqual([
      '| A rate | 3 | 6 jobs/s | Other | 4 jobs/s | 1.5 (0.5–1.5) |',
      '| A time | 3 | 6 ms | Other | 4 ms | **0.67 (0.67–2)** |',
    ]);
  });

  test('names each client that a step uses with one system', () => {
    const { step, result } = comparison(5, [4, 8, 6, 6, 6]);
    const ratios = result.ratios!.map((ratio, at) => ({ ...ratio, client: `client ${at}` }));
    expect(block(renderPage(PAGE, [{ step, result: { ...result, ratios } }]), 'peers').slice(2)).toEqual([
      '| `peers --only other` | Other 1.2 | client 0 |',
      '|| Other 1.2 | client 1 |',
    ]);
  });

  test('shares the chosen rows and the origin with the README', () => {
    const measured = [PRODUCE, comparison(5, [4, 8, 6, 6, 6])];
    const page = renderPage(PAGE, measured);
    expect(block(renderReadme(README, measured), 'speed').slice(2)).toEqual([
      block(page, 'log')[3],
      '',
      block(page, 'machine')[0],
    ]);
  });

  test.each([
    ['short windows', comparison(3, [4, 4, 4, 4, 4])],
    ['four pairs', comparison(5, [4, 4, 4, 4])],
  ])('has no ratio from %s', (_, measured) => {
    expect(block(renderPage(PAGE, [measured]), 'log')).toEqual(['Not measured.']);
    expect(missingFigures(measured)).toEqual(['rate', 'time']);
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

describe('the README', () => {
  test('shows a figure without another system', () => {
    const measured = headline(5, [4, 8, 6, 6, 6]);
    expect(block(renderReadme(README, [measured]), 'speed')[2]).toBe(
      '| Alone | 3 | 6 records/s (4–8) | Not compared | – | – |',
    );
    expect(missingFigures(measured)).toEqual([]);
  });

  test.each([
    ['short windows', headline(3, [4, 4, 4, 4, 4])],
    ['four repeats', headline(5, [4, 4, 4, 4])],
  ])('has no figure from %s', (_, measured) => {
    expect(block(renderReadme(README, [measured]), 'speed')[0]).toBe('Not measured.');
    expect(missingFigures(measured)).toEqual(['acknowledged']);
  });

  test('gets at most ten rows from the plan', () => {
    const compared = PLAN.flatMap((step) => step.comparisons).filter(({ isInReadme }) => isInReadme);
    const alone = PLAN.filter((step) => step.headline !== undefined);
    expect(compared.length + alone.length).toBeLessThanOrEqual(10);
  });

  test.each([
    ['Single appends to 1,000 partitions', 'NATS JetStream, 3 nodes, not flushed'],
    ['Producing keyed JSON with zstd', 'Kafka, 3 nodes, not flushed'],
    ['Single appends from 200 connections', 'One Redis, flushed'],
    ['Named jobs from 50 awaiting callers', 'BullMQ, one Redis, flushed each second'],
    ['Time to start a job at 200 arrivals/s, p50', 'BullMQ, one Redis, flushed each second'],
  ])('keeps a load that the other system may win: %s', (label, other) => {
    const comparisons = PLAN.flatMap((step) => step.comparisons);
    expect(comparisons).toContainEqual(expect.objectContaining({ label, other, isInReadme: true }));
  });
});

test.each(PLAN.map(({ command }) => command))('the plan names a scenario and valid options in "%s"', (command) => {
  const [name, ...options] = command.split(' --');
  const scenario = SCENARIOS.find((each) => each.name === name)!;
  const given: Record<string, string> = Object.fromEntries(options.map((option) => option.split(' ')));
  expect(Object.keys({ ...scenario.options, ...scenario.texts })).toEqual(expect.arrayContaining(Object.keys(given)));
  optionValues(scenario.options, given);
  for (const [option, text] of Object.entries(given)) scenario.texts?.[option]?.check?.(text);
});

test('sides alternate at going first, and warm-ups are not counted', () => {
  const order = [...turns(['a', 'b'], 3, 2)].map(({ side, isCounted }) => (isCounted ? side.toUpperCase() : side));
  expect(order.join('')).toBe('abbaABBAAB');
});

test('a window of counted jobs lasts its time, also if the application becomes faster', async () => {
  let [elapsed, spentMs] = [0, 0];
  const load = { name: 'load', jobs: 10, producers: 1, batch: 1, concurrency: 1 };
  const measure = windowsOf(
    async ({ jobs }) => {
      spentMs += jobs * elapsed;
      return { application: 2, server: 3, elapsed };
    },
    load,
    5,
  );
  for (elapsed of [8, 8, 2]) {
    spentMs = 0;
    expect(await measure()).toEqual({ application: 2, server: 3, elapsed });
    expect(Math.floor(spentMs / 1_000)).toBe(5);
  }
});

test('a topic is read at least once, and again until the window is full', async () => {
  const read = async () => ({ records: 100, seconds: 2, bytes: 7 });
  expect(await repeatFor(0, read)).toEqual({ records: 100, seconds: 2, bytes: 7 });
  expect(await repeatFor(5, read)).toEqual({ records: 300, seconds: 6, bytes: 21 });
});

describe('a run of the plan', () => {
  const plan = ['a', 'b', 'c'].map((command) => stepOf(command, ['Time', 'p50']));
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
    again?: Step[],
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

  test('measures a step again if its result lacks a figure', async () => {
    await run({});
    writeFileSync(join(out, 'b/result.json'), JSON.stringify(resultOf([speed([1])])));
    expect(await run({})).toEqual(['b 30000']);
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
