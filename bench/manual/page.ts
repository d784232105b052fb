/** Renders stored results into the marked sections of docs/performance.md. Whatever was not measured is left out. */
import { durabilityOf } from '../bench-cluster.ts';
import type { Machine } from '../machine.ts';
import type { JobRatioName, RatioName } from '../peers/peer.ts';
import type { Ratio, Result } from '../result.ts';
import { median } from '../statistics.ts';
import { type OwnStep, type PeerStep, SECTIONS, type Step } from './plan.ts';

export interface Measured<S extends Step = Step> {
  readonly step: S;
  readonly result: Result;
}

const FAILOVER = 'failover gap';
const NOT_MEASURED = 'Not measured.';
/** The size of logdrive's cluster in every comparison. */
const PAIRED_NODES = 3;

const PEER_COLUMNS: Readonly<Record<Exclude<RatioName, typeof FAILOVER | JobRatioName>, string>> = {
  'produce 100 B': 'Batches',
  'produce 1 KiB': 'Batches, 1 KiB',
  'consume 100 B': 'Reading',
  'one in flight p50': 'One append, p50',
  'one in flight p99': 'p99',
  'one in flight p50, cold': 'p50, cold',
  singles: '200 connections',
  'HTTP POST': 'HTTP',
  work: 'Bulk jobs',
  '100 partitions': '100 partitions',
  '1,000 partitions': '1,000',
};

/** The commit and the machine in words. Results may share a page only if this text is the same for all of them. */
export function originOf({ commit, cpu, cores, memoryBytes, kernel, fileSystem, node }: Machine): string {
  const memory = `${Math.round(memoryBytes / 1024 ** 3)} GiB`;
  return `commit \`${commit}\` on ${cpu}, ${cores} cores, ${memory}, ${kernel}, ${fileSystem}, Node.js ${node}`;
}

/** @throws if there are no results, if they have different origins, or if the page lacks a marker. */
export function renderPage(page: string, measured: readonly Measured[]): string {
  const own = measured.filter((each): each is Measured<OwnStep> => 'rows' in each.step);
  const peers = measured.filter((each): each is Measured<PeerStep> => 'peer' in each.step);
  const blocks: (readonly [name: string, text: string])[] = [
    ['machine', machineText(measured.map(({ result }) => result))],
    ...SECTIONS.map((name) => [name, sectionText(own.filter(({ step }) => step.section === name))] as const),
    ['ratios', ratioTable(peers)],
    ['peers', peerTable(peers)],
  ];
  return blocks.reduce((text, [name, block]) => replaceBlock(text, name, block), page);
}

/** The figures that the rows of a step name, but that its result does not contain. */
export function missingFigures({ step, result }: Measured): string[] {
  const names = 'rows' in step ? step.rows.flatMap(([, ...figures]) => figures) : [];
  return names.filter((name) => !result.figures.some((figure) => figure.name === name));
}

function replaceBlock(page: string, name: string, block: string): string {
  const [open, close] = [`<!--bench:${name}-->\n`, `<!--/bench:${name}-->`];
  const start = page.indexOf(open);
  const end = page.indexOf(close, start);
  if (start < 0 || end < 0) throw new Error(`the page lacks the markers ${open.trim()} and ${close}`);
  return `${page.slice(0, start + open.length)}\n${block}\n\n${page.slice(end)}`;
}

function machineText(results: readonly Result[]): string {
  const origins = [...new Set(results.map(({ machine }) => originOf(machine)))];
  if (origins.length === 0) throw new Error('there are no results to write');
  if (origins.length > 1) throw new Error(`the results mix commits or machines: ${origins.join('; ')}`);
  const flushes = results.map(({ diskLimit }) => diskLimit.flush4KiBMsP50);
  return `Measured at ${origins[0]}.\nA durable 4 KiB write to its disk takes ${summary(flushes, 'ms')}.`;
}

function sectionText(measured: readonly Measured<OwnStep>[]): string {
  const withRows = measured.filter(({ step }) => step.rows.length > 0);
  const tables = [...(withRows.length > 0 ? [ownTable(withRows)] : []), ...pairTables(measured)];
  return tables.length === 0 ? NOT_MEASURED : tables.join('\n\n');
}

/** One table for each other system, below a line with the durability of both sides. */
function pairTables(measured: readonly Measured<OwnStep>[]): string[] {
  const all = measured.flatMap(({ step, result: { ratios = [], machine } }) =>
    ratios.map((ratio) => ({ ratio, command: `\`${step.command}\``, fileSystem: machine.fileSystem })),
  );
  return [...new Set(all.map(({ ratio }) => ratio.client))].map((client) => {
    const own = all.filter(({ ratio }) => ratio.client === client);
    const commands = [...new Set(own.map(({ command }) => command))].join(', ');
    const rows = own.map(({ ratio }) => [
      ratio.work,
      ...[ratio.logdriveMedian, ratio.peerMedian].map((value) => summary([value], ratio.unit)),
      speedup(ratio),
    ]);
    return [
      `**${client}** on ${own[0]!.ratio.peer}.`,
      `logdrive: ${durabilityOf(PAIRED_NODES, own[0]!.fileSystem)}. Measured with ${commands}.`,
      '',
      table(['Load', 'logdrive', client, "logdrive's advantage"], rows),
    ].join('\n');
  });
}

function ownTable(measured: readonly Measured<OwnStep>[]): string {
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

/** Several steps may measure the same system and client. They share a row. */
function ratioTable(measured: readonly Measured<PeerStep>[]): string {
  const all = measured.flatMap(({ step, result: { ratios = [] } }) =>
    ratios.map((ratio) => ({ label: `${step.peer}: ${ratio.client}`, ratio })),
  );
  const rows = [...new Set(all.map(({ label }) => label))].map((label) => [
    label,
    ...Object.keys(PEER_COLUMNS).map((work) => {
      const found = all.find((each) => each.label === label && each.ratio.work === work);
      return found === undefined ? '' : speedup(found.ratio);
    }),
  ]);
  return table(['System: client', ...Object.values(PEER_COLUMNS)], rows);
}

/** How many times as fast logdrive is, also where the figure is a time. It is bold where the peer wins. */
function speedup({ ratios, better }: Ratio): string {
  const factors = better === 'higher' ? ratios : ratios.map((ratio) => 1 / ratio);
  const text = summary(factors, '');
  return median(factors) < 1 ? `**${text}**` : text;
}

function peerTable(measured: readonly Measured<PeerStep>[]): string {
  const rows = measured.flatMap(({ step, result: { ratios = [], figures } }) => {
    const system = ratios[0]?.peer;
    if (system === undefined) return [];
    const pauses = [system, 'logdrive'].flatMap((label) =>
      figures.filter(({ name }) => name.startsWith(`${FAILOVER}: ${label}`)),
    );
    const failover = pauses.length === 2 ? pauses.map(({ samples, unit }) => summary(samples, unit)).join('; ') : '';
    return [[`\`${step.command}\``, system, failover]];
  });
  return table(['Command', 'System', 'Failover pause: peer; logdrive'], rows);
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return NOT_MEASURED;
  const line = (cells: readonly string[]): string => `|${cells.map((cell) => cell && ` ${cell} `).join('|')}|`;
  return [line(head), `|${'---|'.repeat(head.length)}`, ...rows.map(line)].join('\n');
}

/** The median, followed by minimum and maximum if there are several samples. */
function summary(samples: readonly number[], unit: string): string {
  const range = `(${rounded(Math.min(...samples))}–${rounded(Math.max(...samples))})`;
  return [rounded(median(samples)), unit, samples.length > 1 ? range : ''].filter((part) => part !== '').join(' ');
}

function rounded(value: number): string {
  const notation = Math.abs(value) >= 100_000 ? 'compact' : 'standard';
  return value.toLocaleString('en-US', { maximumSignificantDigits: Math.abs(value) < 1 ? 2 : 3, notation });
}
