/**
 * Runs the benches: `npm run bench`, `npm run bench -- NAME`, `all`, `manual`, `compare A B`, `profile FILE...`.
 * Results are printed to stdout and stored in bench/results/NAME.json; messages go to stderr. Processes and temporary
 * directories are removed at the end, also after errors and interruptions.
 */
import { existsSync, mkdtempSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { Session } from 'node:inspector/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import type { BenchNode } from './bench-node.ts';
import { Cleanup, removeDir } from './cleanup.ts';
import { loadResults, renderComparison } from './compare.ts';
import { measureDiskLimit } from './disk-limit.ts';
import { describeMachine, repositoryRoot } from './machine.ts';
import { loadMeasured, measurePlan } from './manual/measure.ts';
import { missingFigures, renderPage, renderReadme } from './manual/page.ts';
import { PLAN } from './manual/plan.ts';
import { chosenPeers, PEER_TEXTS } from './peers/index.ts';
import { install } from './peers/install.ts';
import { PeersDir } from './peers/peers-dir.ts';
import { renderResult } from './print.ts';
import { renderProfile } from './profile.ts';
import { RESULT_VERSION, type Result } from './result.ts';
import { type OptionSpec, type OptionSpecs, optionValues, type Scenario, type TextSpec } from './scenario.ts';
import { runScenarioProcess, SIGNALS } from './scenario-process.ts';
import { SCENARIOS } from './scenarios/index.ts';
import { mixed } from './scenarios/mixed.ts';

const EXIT_FAILED = 1;
const EXIT_USAGE = 2;
const EXIT_INTERRUPTED = 130;
const PROFILE_ROWS = 40;

class UsageError extends Error {}

interface Flags {
  readonly json: boolean;
  readonly dir: string;
  readonly out: string;
  readonly profile: boolean;
}

const COMMON_FLAGS = {
  json: { type: 'boolean', default: false },
  dir: { type: 'string', default: tmpdir() },
  out: { type: 'string', default: join(repositoryRoot(), 'bench/results') },
  profile: { type: 'boolean', default: false },
  help: { type: 'boolean', default: false },
} as const;

const MANUAL_OPTIONS: OptionSpecs = {
  minutes: { default: 80, least: 0.1, description: 'time for the whole run' },
};

const MANUAL_TEXTS: Readonly<Record<string, TextSpec>> = {
  'peers-dir': PEER_TEXTS['peers-dir'],
  step: {
    default: '',
    description: 'measures only the steps whose command contains this text, also if they are stored',
  },
};

function optionLines(specs: Readonly<Record<string, OptionSpec | TextSpec>>): string[] {
  return Object.entries(specs).map(([name, spec]) => {
    return `             --${name.padEnd(14)} ${spec.description}${spec.default === '' ? '' : ` (${spec.default})`}`;
  });
}

function usage(): string {
  const scenarios = SCENARIOS.flatMap((scenario) => [
    `  ${scenario.name.padEnd(10)} ${scenario.description}`,
    ...optionLines({ ...scenario.options, ...scenario.texts }),
  ]);
  return [
    'npm run bench                       the scenario `mixed`, beside its last result',
    'npm run bench -- NAME [options]     one scenario',
    'npm run bench -- all                every scenario with its defaults, each in a separate process',
    'npm run bench -- manual             measures and writes the tables of README.md and docs/performance.md',
    ...optionLines({ ...MANUAL_OPTIONS, ...MANUAL_TEXTS }),
    'npm run bench -- manual-write       writes those tables from the stored results',
    'npm run bench -- compare A B        compares two results, or two directories of results',
    'npm run bench -- profile FILE...    shows where the time was spent, from .cpuprofile files',
    'npm run bench -- peers-install      downloads and builds the systems for `peers`; --peers-dir and --only as there',
    '',
    '  --json          print the result as one line of JSON',
    '  --dir DIR       directory on the disk to measure (the directory for temporary files)',
    '  --out DIR       directory for the results (bench/results)',
    '  --profile       write CPU profiles of all processes to OUT/profiles/NAME; this makes the bench slower',
    '',
    ...scenarios,
    '',
  ].join('\n');
}

async function main(args: readonly string[]): Promise<number> {
  const [name, ...rest] = args;
  if (name === undefined) return runUsual();
  if (name === '--help' || name === 'help') {
    process.stdout.write(usage());
    return 0;
  }
  if (name === 'compare') return compare(rest);
  if (name === 'profile') return profile(rest);
  if (name === 'all') return runAll(rest);
  if (name === 'manual') return measureManual(rest);
  if (name === 'manual-write') return writeManual(manualDir(parse(rest, []).flags));
  if (name === 'peers-install') return installPeers(rest);
  const scenario = SCENARIOS.find((each) => each.name === name);
  if (scenario === undefined) throw new UsageError(`unknown bench ${name}`);
  return runOne(scenario, rest);
}

async function runUsual(): Promise<number> {
  const file = join(COMMON_FLAGS.out.default, `${mixed.name}.json`);
  const last = existsSync(file) ? await loadResults(file) : undefined;
  const code = await runOne(mixed, []);
  if (last !== undefined) process.stdout.write(renderComparison(last, await loadResults(file)));
  return code;
}

async function compare(args: readonly string[]): Promise<number> {
  const [before, after, ...more] = args;
  if (before === undefined || after === undefined || more.length > 0)
    throw new UsageError('compare requires two paths');
  process.stdout.write(renderComparison(await loadResults(before), await loadResults(after)));
  return 0;
}

function profile(files: readonly string[]): number {
  if (files.length === 0) throw new UsageError('profile requires the paths of .cpuprofile files');
  for (const file of files) process.stdout.write(renderProfile(file, PROFILE_ROWS));
  return 0;
}

async function installPeers(args: readonly string[]): Promise<number> {
  const { given } = parse(args, Object.keys(PEER_TEXTS));
  const texts = readTexts(PEER_TEXTS, given);
  const failures = await install(new PeersDir(resolve(texts['peers-dir']!)), chosenPeers(texts.only!), log);
  return failures > 0 ? EXIT_FAILED : 0;
}

async function runAll(args: readonly string[]): Promise<number> {
  parse(args, []);
  const failed: string[] = [];
  for (const { name } of SCENARIOS) {
    const outcome = await runScenarioProcess([import.meta.filename, name, ...args]);
    if (outcome === 'interrupted') return EXIT_INTERRUPTED;
    if (outcome !== 'done') failed.push(name);
  }
  if (failed.length > 0) log(`failed: ${failed.join(', ')}`);
  return failed.length > 0 ? EXIT_FAILED : 0;
}

async function measureManual(args: readonly string[]): Promise<number> {
  const { flags, given } = parse(args, Object.keys({ ...MANUAL_OPTIONS, ...MANUAL_TEXTS }));
  if (flags.json || flags.profile) throw new UsageError('manual does not support --json or --profile');
  const { minutes } = readOptions(MANUAL_OPTIONS, given);
  const { step, 'peers-dir': peersDir } = readTexts(MANUAL_TEXTS, given);
  const again = step === '' ? undefined : PLAN.filter(({ command }) => command.includes(step!));
  if (again?.length === 0) throw new UsageError(`--step: no command of the plan contains "${step}"`);
  const placesFor = (name: string | undefined): string[] => {
    const hasPeers = SCENARIOS.find((each) => each.name === name)?.texts?.['peers-dir'] !== undefined;
    return ['--dir', flags.dir, ...(hasPeers ? ['--peers-dir', peersDir!] : [])];
  };
  const out = manualDir(flags);
  const end = await measurePlan(PLAN, {
    out,
    again,
    budgetMs: minutes! * 60_000,
    nowMs: () => performance.now(),
    machine: () => describeMachine(flags.dir),
    run: (words, limitMs) => runScenarioProcess([import.meta.filename, ...words, ...placesFor(words[0])], limitMs),
    log: (line) => log(`manual: ${line}`),
  });
  return end === 'interrupted' ? EXIT_INTERRUPTED : writeManual(out);
}

function manualDir({ out }: Flags): string {
  return join(out, 'manual');
}

/** Writes what was measured, and fails if anything is missing. */
async function writeManual(out: string): Promise<number> {
  const page = join(repositoryRoot(), 'docs/performance.md');
  const readme = join(repositoryRoot(), 'README.md');
  const measured = await loadMeasured(PLAN, out);
  await writeFile(page, renderPage(await readFile(page, 'utf8'), measured));
  await writeFile(readme, renderReadme(await readFile(readme, 'utf8'), measured));
  const gaps = [
    ...PLAN.filter((step) => !measured.some((each) => each.step === step)).map(({ command }) => command),
    ...measured.flatMap((each) => missingFigures(each).map((name) => `${each.step.command}: figure "${name}"`)),
    ...measured.flatMap(({ result }) => result.notes?.filter((note) => / FAILED\b| is skipped/.test(note)) ?? []),
  ];
  log(`wrote ${readme} and ${page} from ${measured.length} of ${PLAN.length} results in ${out}`);
  for (const gap of gaps) log(`left out: ${gap}`);
  return gaps.length > 0 ? EXIT_FAILED : 0;
}

function parse(args: readonly string[], own: readonly string[]): { flags: Flags; given: Record<string, string> } {
  const options = { ...COMMON_FLAGS, ...Object.fromEntries(own.map((name) => [name, { type: 'string' as const }])) };
  try {
    const { values } = parseArgs({ args: [...args], options });
    const { json, dir, out, profile: isProfiled, help, ...given } = values as Record<string, string | boolean>;
    if (help === true) throw new UsageError('');
    const flags = {
      json: json === true,
      dir: resolve(String(dir)),
      out: resolve(String(out)),
      profile: isProfiled === true,
    };
    return { flags, given: given as Record<string, string> };
  } catch (error) {
    throw new UsageError((error as Error).message, { cause: error });
  }
}

async function runOne(scenario: Scenario, args: readonly string[]): Promise<number> {
  const { texts: textSpecs = {} } = scenario;
  const { flags, given } = parse(args, [...Object.keys(scenario.options), ...Object.keys(textSpecs)]);
  const options = readOptions(scenario.options, given);
  const texts = readTexts(textSpecs, given);
  const cleanup = new Cleanup();
  let isEnding = false;
  const endEarly = (reason: string, code: number): void => {
    // Further signals are ignored, because they would interrupt the cleanup. `timeout` sends two, to the process and to
    // its group.
    if (isEnding) return;
    isEnding = true;
    log(`${scenario.name}: ${reason}; cleaning up`);
    void cleanup.run().then(
      () => process.exit(code),
      (error) => {
        log(String(error));
        process.exit(code);
      },
    );
  };
  const onSignal = (signal: NodeJS.Signals): void => endEarly(`interrupted by ${signal}`, EXIT_INTERRUPTED);
  // Errors of operations that nothing awaits, for example because their node was killed. Without this listener the
  // process would exit without a cleanup.
  const onUncaught = (error: unknown): void => endEarly(describeFailure(error), EXIT_FAILED);
  for (const signal of SIGNALS) process.on(signal, onSignal);
  process.on('uncaughtException', onUncaught);
  try {
    const result = await measure(scenario, { options, texts }, flags, cleanup);
    await mkdir(flags.out, { recursive: true });
    await writeFile(join(flags.out, `${scenario.name}.json`), `${JSON.stringify(result, undefined, 2)}\n`);
    process.stdout.write(flags.json ? `${JSON.stringify(result)}\n` : `${renderResult(result)}\n`);
    return 0;
  } finally {
    await cleanup.run();
    for (const signal of SIGNALS) process.off(signal, onSignal);
    process.off('uncaughtException', onUncaught);
  }
}

function readOptions(specs: OptionSpecs, given: Record<string, string>): Record<string, number> {
  try {
    return optionValues(specs, given);
  } catch (error) {
    throw new UsageError((error as Error).message, { cause: error });
  }
}

function readTexts(
  specs: Readonly<Record<string, TextSpec>>,
  given: Readonly<Record<string, string>>,
): Record<string, string> {
  const texts: Record<string, string> = {};
  for (const [name, spec] of Object.entries(specs)) {
    const text = given[name] ?? spec.default;
    try {
      spec.check?.(text);
    } catch (error) {
      throw new UsageError((error as Error).message, { cause: error });
    }
    texts[name] = text;
  }
  return texts;
}

async function measure(
  scenario: Scenario,
  { options, texts }: { readonly options: Record<string, number>; readonly texts: Record<string, string> },
  flags: Flags,
  cleanup: Cleanup,
): Promise<Result> {
  // The directory is created and registered without an await in between, so that a signal cannot leave the directory
  // behind.
  const dir = mkdtempSync(join(flags.dir, 'logdrive-bench-'));
  cleanup.defer(dir, () => removeDir(dir));
  const profileDir = flags.profile ? join(flags.out, 'profiles', scenario.name) : undefined;
  const machine = await describeMachine(dir);
  const startedAt = new Date().toISOString();
  const diskLimit = await measureDiskLimit(dir);
  const begunMs = performance.now();
  const logOwn = (line: string): void => log(`${scenario.name}: ${line}`);
  const nodes: BenchNode[] = [];
  const measuring = (): ReturnType<Scenario['run']> =>
    scenario.run({ dir, machine, cleanup, nodes, profileDir, log: logOwn }, options, texts);
  const measurement = profileDir === undefined ? await measuring() : await profiled(profileDir, measuring);
  const elapsedSeconds = (performance.now() - begunMs) / 1_000;
  const { name } = scenario;
  return {
    version: RESULT_VERSION,
    scenario: name,
    startedAt,
    elapsedSeconds,
    machine,
    options,
    diskLimit,
    nodePeakBytes: nodes.flatMap((node) => node.peakBytes() ?? []),
    ...measurement,
  };
}

/** Writes a CPU profile of this process, which is the client, while `work` runs. */
async function profiled<T>(profileDir: string, work: () => Promise<T>): Promise<T> {
  await mkdir(profileDir, { recursive: true });
  const session = new Session();
  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.start');
  try {
    return await work();
  } finally {
    const { profile: taken } = await session.post('Profiler.stop');
    session.disconnect();
    await writeFile(join(profileDir, 'client.cpuprofile'), JSON.stringify(taken));
    log(`profiles are in ${profileDir}`);
  }
}

function describeFailure(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

function log(line: string): void {
  process.stderr.write(`${line}\n`);
}

try {
  process.exitCode = await main(process.argv.slice(2));
} catch (error) {
  if (error instanceof UsageError) {
    log(error.message === '' ? usage() : `${error.message}\n\n${usage()}`);
    process.exitCode = EXIT_USAGE;
  } else {
    log(describeFailure(error));
    process.exitCode = EXIT_FAILED;
  }
}
