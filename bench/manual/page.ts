/**
 * Renders stored results into the marked sections of README.md and docs/performance.md. Whatever was not measured is
 * left out.
 */
import type { Machine } from '../machine.ts';
import type { Figure, Ratio, Result } from '../result.ts';
import { median } from '../statistics.ts';
import { type Comparison, PAIRS_MIN, SECTIONS, type Step, WINDOW_SECONDS_MIN } from './plan.ts';

export interface Measured {
  readonly step: Step;
  readonly result: Result;
}

interface Compared extends Comparison {
  readonly ratio: Ratio;
}

const NOT_MEASURED = 'Not measured.';
const COMPARISON_HEAD = ['Load', 'Nodes', 'logdrive', 'Other system', 'Its result', "logdrive's advantage"];

/** The commit and the machine in words. Results may share a page only if this text is the same for all of them. */
export function originOf({ commit, cpu, cores, memoryBytes, kernel, fileSystem, node }: Machine): string {
  const memory = `${Math.round(memoryBytes / 1024 ** 3)} GiB`;
  return `commit \`${commit}\` on ${cpu}, ${cores} cores, ${memory}, ${kernel}, ${fileSystem}, Node.js ${node}`;
}

/** @throws if there are no results, if they have different origins, or if the page lacks a marker. */
export function renderPage(page: string, measured: readonly Measured[]): string {
  const blocks: (readonly [name: string, text: string])[] = [
    ['machine', machineText(measured.map(({ result }) => result))],
    ...SECTIONS.map((name) => [name, sectionText(measured.filter(({ step }) => step.section === name))] as const),
    ['peers', peerTable(measured)],
  ];
  return blocks.reduce((text, [name, block]) => replaceBlock(text, name, block), page);
}

/** @throws as renderPage() does. */
export function renderReadme(readme: string, measured: readonly Measured[]): string {
  const origin = commonOrigin(measured.map(({ result }) => result));
  const rows = measured.flatMap((each) => {
    const compared = comparedIn(each).filter(({ isInReadme }) => isInReadme);
    return [...compared.map(comparisonRow), ...headlineRows(each)];
  });
  return replaceBlock(readme, 'speed', `${table(COMPARISON_HEAD, rows)}\n\nMeasured at ${origin}.`);
}

/** The figures and ratios that a step names, but that its result does not provide. */
export function missingFigures({ step, result }: Measured): string[] {
  const names = step.rows.flatMap(([, ...figures]) => figures);
  const headlines = step.headline === undefined ? [] : [step.headline.figure];
  return [
    ...names.filter((name) => !result.figures.some((figure) => figure.name === name)),
    ...step.comparisons.map(({ work }) => work).filter((work) => publishable(result, work) === undefined),
    ...headlines.filter((name) => headlineFigure(result, name) === undefined),
  ];
}

/** A ratio can have too few pairs if the other system failed between two of them. */
function publishable({ ratios = [], options: { seconds = 0 } }: Result, work: string): Ratio | undefined {
  if (seconds < WINDOW_SECONDS_MIN) return undefined;
  return ratios.find((ratio) => ratio.work === work && ratio.ratios.length >= PAIRS_MIN);
}

function headlineFigure({ figures, options: { seconds = 0 } }: Result, name: string): Figure | undefined {
  if (seconds < WINDOW_SECONDS_MIN) return undefined;
  return figures.find((figure) => figure.name === name && figure.samples.length >= PAIRS_MIN);
}

function comparedIn({ step, result }: Measured): Compared[] {
  return step.comparisons.flatMap((comparison) => {
    const ratio = publishable(result, comparison.work);
    return ratio === undefined ? [] : [{ ...comparison, ratio }];
  });
}

function replaceBlock(page: string, name: string, block: string): string {
  const [open, close] = [`<!--bench:${name}-->\n`, `<!--/bench:${name}-->`];
  const start = page.indexOf(open);
  const end = page.indexOf(close, start);
  if (start < 0 || end < 0) throw new Error(`the page lacks the markers ${open.trim()} and ${close}`);
  return `${page.slice(0, start + open.length)}\n${block}\n\n${page.slice(end)}`;
}

function commonOrigin(results: readonly Result[]): string {
  const origins = [...new Set(results.map(({ machine }) => originOf(machine)))];
  if (origins.length === 0) throw new Error('there are no results to write');
  if (origins.length > 1) throw new Error(`the results mix commits or machines: ${origins.join('; ')}`);
  return origins[0]!;
}

function machineText(results: readonly Result[]): string {
  const flushes = results.map(({ diskLimit }) => diskLimit.flush4KiBMsP50);
  return `Measured at ${commonOrigin(results)}.\nA durable 4 KiB write to its disk takes ${summary(flushes, 'ms')}.`;
}

function sectionText(measured: readonly Measured[]): string {
  const tables = [table(COMPARISON_HEAD, measured.flatMap(comparedIn).map(comparisonRow)), ownTable(measured)];
  return tables.filter((text) => text !== NOT_MEASURED).join('\n\n') || NOT_MEASURED;
}

function comparisonRow({ label, nodes, other, ratio }: Compared): string[] {
  const { logdriveMedian, peerMedian, unit } = ratio;
  return [label, `${nodes}`, summary([logdriveMedian], unit), other, summary([peerMedian], unit), advantage(ratio)];
}

function headlineRows({ step: { headline }, result }: Measured): string[][] {
  if (headline === undefined) return [];
  const figure = headlineFigure(result, headline.figure);
  if (figure === undefined) return [];
  return [[headline.label, `${headline.nodes}`, summary(figure.samples, figure.unit), 'Not compared', '–', '–']];
}

function ownTable(measured: readonly Measured[]): string {
  const rows = measured.flatMap(({ step, result }) =>
    step.rows
      .flatMap(([label, ...names]) => {
        const figures = names.flatMap((name) => result.figures.filter((figure) => figure.name === name));
        if (figures.length < names.length) return [];
        return [[label, figures.map(({ samples, unit }) => summary(samples, unit)).join('; ')]];
      })
      .map((cells, at) => [at === 0 ? `\`${step.command}\`` : '', ...cells]),
  );
  return table(['Command', 'Measurement', 'Result'], rows);
}

/** Divides the two figures of the row, so that a reader can check the result. It is bold where the peer wins. */
function advantage({ logdriveMedian, peerMedian, ratios, better }: Ratio): string {
  const factorOf = (ratio: number): number => (better === 'higher' ? ratio : 1 / ratio);
  const factor = factorOf(logdriveMedian / peerMedian);
  const text = `${rounded(factor)} ${range(ratios.map(factorOf))}`;
  return factor < 1 ? `**${text}**` : text;
}

function peerTable(measured: readonly Measured[]): string {
  const rows = measured.flatMap((each) => {
    const systems = new Map(comparedIn(each).map(({ ratio: { peer, client } }) => [peer + client, [peer, client]]));
    return [...systems.values()].map((cells, at) => [at === 0 ? `\`${each.step.command}\`` : '', ...cells]);
  });
  return table(['Command', 'Other system', 'Its client'], rows);
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return NOT_MEASURED;
  const line = (cells: readonly string[]): string => `|${cells.map((cell) => cell && ` ${cell} `).join('|')}|`;
  return [line(head), `|${'---|'.repeat(head.length)}`, ...rows.map(line)].join('\n');
}

/** The median, followed by minimum and maximum if there are several samples. */
function summary(samples: readonly number[], unit: string): string {
  const parts = [rounded(median(samples)), unit, samples.length > 1 ? range(samples) : ''];
  return parts.filter((part) => part !== '').join(' ');
}

function range(samples: readonly number[]): string {
  return `(${rounded(Math.min(...samples))}–${rounded(Math.max(...samples))})`;
}

function rounded(value: number): string {
  const notation = Math.abs(value) >= 100_000 ? 'compact' : 'standard';
  return value.toLocaleString('en-US', { maximumSignificantDigits: Math.abs(value) < 1 ? 2 : 3, notation });
}
