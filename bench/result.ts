/**
 * The result of a scenario: a JSON document with everything that is needed to interpret the figures. The durability
 * level is required.
 */
import type { Machine } from './machine.ts';
import { type Distribution, median } from './statistics.ts';

export const RESULT_VERSION = 1;

export interface Figure {
  /** Unique within the result. `compare` matches figures by name. */
  readonly name: string;
  readonly unit: string;
  readonly better: 'higher' | 'lower';
  /** Median of the samples. */
  readonly median: number;
  /** One per repeat, in the order of measurement. */
  readonly samples: readonly number[];
  /** Target for a machine with two cores. */
  readonly target?: number;
}

export interface FigureSpec {
  readonly name: string;
  readonly unit: string;
  readonly better: 'higher' | 'lower';
  readonly target?: number;
}

export function figureOf(spec: FigureSpec, samples: readonly number[]): Figure {
  return { ...spec, median: median(samples), samples };
}

export function meetsTarget(figure: Figure): boolean | undefined {
  if (figure.target === undefined) return undefined;
  return figure.better === 'higher' ? figure.median >= figure.target : figure.median <= figure.target;
}

export interface NamedDistribution extends Distribution {
  readonly name: string;
  readonly unit: string;
}

/** Resources that a process used between two samples. */
export interface ProcessUse {
  /** 'n1', ... for nodes, 'client' for the process that runs the scenario. */
  readonly name: string;
  /** User and system time. */
  readonly cpuSeconds: number;
  readonly elapsedSeconds: number;
  /** The resident memory at the second sample. */
  readonly rssBytes: number;
  /** The peak resident memory since the start of the process. */
  readonly rssBytesPeak: number;
  /** The flush statistics, which only nodes have. */
  readonly flushes?: FlushUse;
}

/** Group commit, from the metrics of a node. The size does not include flush frames. */
export interface FlushUse {
  readonly count: number;
  readonly entries: number;
  readonly bytes: number;
  /** Number of flushes by entries per flush: [upper bound, count]. The last bound is null for infinity. */
  readonly byEntries: readonly (readonly [number | null, number])[];
}

export interface DiskLimit {
  /** How the disk was measured. */
  readonly method: string;
  readonly flush4KiBMsP50: number;
  readonly flush4KiBMsP99: number;
  /** The throughput of one writer at 1 MiB per flush. */
  readonly bytesPerSecond: number;
}

/** The same work done by logdrive and another system in one run. */
export interface Ratio {
  readonly work: string;
  readonly unit: string;
  readonly better: 'higher' | 'lower';
  /** System with version, replicas and durability; client library with version. */
  readonly peer: string;
  readonly client: string;
  /** Medians of the repeats. */
  readonly logdriveMedian: number;
  readonly peerMedian: number;
  /** Median of logdrive / peer over all pairs. */
  readonly ratio: number;
  readonly ratios: readonly number[];
  /** The minimum or maximum ratio, depending on `better`. */
  readonly target?: number;
}

export interface Measurement {
  /** Meaning of an acknowledgement, such as 'fsync on a majority of 3 nodes'. */
  readonly durability: string;
  readonly figures: readonly Figure[];
  readonly distributions?: readonly NamedDistribution[];
  readonly processes?: readonly ProcessUse[];
  readonly ratios?: readonly Ratio[];
  /** Limits of the figures and disturbances, as complete sentences. */
  readonly notes?: readonly string[];
}

export interface Result extends Measurement {
  readonly version: typeof RESULT_VERSION;
  readonly scenario: string;
  readonly startedAt: string;
  readonly elapsedSeconds: number;
  readonly machine: Machine;
  readonly options: Readonly<Record<string, number>>;
  readonly diskLimit: DiskLimit;
  /** The peak resident memory of each node that the scenario has started. Older results lack it. */
  readonly nodePeakBytes?: readonly number[];
}

/** @throws if `value` is not a result. */
export function checkResult(value: unknown, source: string): Result {
  const problem = problemOf(value);
  if (problem !== undefined) throw new Error(`${source} is not a result of a bench: ${problem}`);
  return value as Result;
}

function problemOf(value: unknown): string | undefined {
  if (typeof value !== 'object' || value === null) return 'not an object';
  const { version, scenario, durability, figures } = value as Record<string, unknown>;
  if (version !== RESULT_VERSION) return `version ${version}, not ${RESULT_VERSION}`;
  if (typeof scenario !== 'string') return 'no scenario';
  if (typeof durability !== 'string' || durability === '') return 'no durability level';
  if (!Array.isArray(figures)) return 'no figures';
  return undefined;
}
