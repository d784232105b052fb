/** Runs each kind of work with one client after the other, and converts the samples to figures. */
import { setTimeout as delay } from 'node:timers/promises';
import type { FigureSpec } from '../result.ts';
import type { ClientProcess } from './client-process.ts';
import type { ClientSpec, Offer, PartitionsName, RatioName, RunningPeer } from './peer.ts';

const SMALL_BYTES = 100;
const LARGE_BYTES = 1_024;
export const WARM_UP_MS_MAX = 300_000;
/** A pause after a load on many partitions, so that the delayed writes of one system do not slow the next. */
const SETTLE_MS = 700;

type Spec = Pick<FigureSpec, 'unit' | 'better'>;

const SPECS: Readonly<Record<RatioName, Spec>> = {
  'produce 100 B': { unit: 'records/s', better: 'higher' },
  'consume 100 B': { unit: 'records/s', better: 'higher' },
  'produce 1 KiB': { unit: 'MB/s', better: 'higher' },
  'one in flight p50': { unit: 'ms', better: 'lower' },
  'one in flight p99': { unit: 'ms', better: 'lower' },
  'one in flight p50, cold': { unit: 'ms', better: 'lower' },
  singles: { unit: 'records/s', better: 'higher' },
  work: { unit: 'records/s', better: 'higher' },
  'failover gap': { unit: 'ms', better: 'lower' },
  '50 awaiting callers, 50 handlers': { unit: 'jobs/s', better: 'higher' },
  '50 awaiting callers, 50 handlers, names and results': { unit: 'jobs/s', better: 'higher' },
  '50 awaiting callers, 10 handlers, names and results': { unit: 'jobs/s', better: 'higher' },
  'independent arrivals: time to start, p50': { unit: 'ms', better: 'lower' },
  'independent arrivals: time to start, p99': { unit: 'ms', better: 'lower' },
  'independent arrivals: CPU time per job': { unit: 'ms', better: 'lower' },
  'one named enqueue at a time, p50': { unit: 'ms', better: 'lower' },
  'bulk: lists of 500, 500 handlers': { unit: 'jobs/s', better: 'higher' },
};

export function specOf(name: RatioName): Spec {
  return SPECS[name] ?? { unit: 'records/s', better: 'higher' };
}

/** An open client of one side. */
export interface Contestant {
  readonly system: RunningPeer;
  readonly spec: ClientSpec;
  readonly process: ClientProcess;
  readonly offer: Offer;
  /** Unique within the comparison, for topic names. */
  readonly id: string;
  /** One sample per counted repeat. */
  readonly samples: Map<RatioName, number[]>;
  /** Kinds of work that have failed and are skipped. */
  readonly failed: Set<string>;
  /** The number of records in the topic of the load `reading`, once that topic exists. */
  backlog?: number | undefined;
}

export type Numbers = Partial<Record<RatioName, number>>;

export interface Round {
  /** Counts from 0, including the warm-up rounds. */
  readonly repeat: number;
  readonly seconds: number;
  readonly connections: number;
}

export interface Work {
  /** Name for --loads. */
  readonly name: string;
  offers(offer: Offer): boolean;
  /** Runs the same number of the load's operations on every system, before the first round. @returns cold figures. */
  warm?(contestant: Contestant, jobs: number): Promise<Numbers>;
  measure(contestant: Contestant, round: Round): Promise<Numbers>;
}

export const WORKS: readonly Work[] = [
  // This load comes first, because its cold figure needs new servers.
  {
    name: 'append',
    offers: ({ sender }) => sender === true,
    async warm({ process, id }) {
      const topic = `warm-up-${id}`;
      await process.call('createTopic', { topic });
      const { p50Ms } = await process.call('firstAppends', { topic, size: SMALL_BYTES }, WARM_UP_MS_MAX);
      return { 'one in flight p50, cold': p50Ms };
    },
    async measure({ process, id }, { repeat, seconds }) {
      const topic = `latency-${id}-${repeat}`;
      await process.call('createTopic', { topic });
      const { ms } = await process.call('singles', { topic, size: SMALL_BYTES, seconds, connections: 1 });
      return { 'one in flight p50': ms.p50, 'one in flight p99': ms.p99 };
    },
  },
  {
    name: 'batches',
    offers: ({ produce }) => produce === true,
    async measure({ process, id }, { repeat, seconds }) {
      const topic = `small-${id}-${repeat}`;
      await process.call('createTopic', { topic });
      const { records, seconds: took } = await process.call('produce', { topic, size: SMALL_BYTES, seconds });
      await process.call('deleteTopic', { topic });
      return { 'produce 100 B': records / took };
    },
  },
  {
    name: 'reading',
    offers: ({ produce, consume }) => produce === true && consume === true,
    async measure(contestant, { seconds }) {
      const { process, id } = contestant;
      const topic = `reading-${id}`;
      if (contestant.backlog === undefined) {
        await process.call('createTopic', { topic });
        contestant.backlog = (await process.call('produce', { topic, size: SMALL_BYTES, seconds })).records;
      }
      const read = await process.call('consume', { topic, records: contestant.backlog, seconds });
      return { 'consume 100 B': read.records / read.seconds };
    },
  },
  {
    name: 'batches-1k',
    offers: ({ produce }) => produce === true,
    async measure({ process, id }, { repeat, seconds }) {
      const topic = `large-${id}-${repeat}`;
      await process.call('createTopic', { topic });
      const { records, seconds: took } = await process.call('produce', { topic, size: LARGE_BYTES, seconds });
      await process.call('deleteTopic', { topic });
      return { 'produce 1 KiB': (records * LARGE_BYTES) / took / 1e6 };
    },
  },
  {
    name: 'singles',
    offers: ({ sender }) => sender === true,
    async measure({ process, id }, { repeat, seconds, connections }) {
      const topic = `singles-${id}-${repeat}`;
      await process.call('createTopic', { topic });
      const { records, seconds: took } = await process.call('singles', {
        topic,
        size: SMALL_BYTES,
        seconds,
        connections,
      });
      return { singles: records / took };
    },
  },
  {
    name: 'work',
    offers: ({ work }) => work === true,
    async measure({ process, id }, { repeat, seconds }) {
      const topic = `work-${id}-${repeat}`;
      await process.call('createTopic', { topic });
      const { records, seconds: took } = await process.call('work', { topic, size: SMALL_BYTES, seconds });
      await process.call('deleteTopic', { topic });
      return { work: records / took };
    },
  },
];

/** One append in flight on each of many partitions. The warm-up creates them, and all repeats use them. */
export function spreadOver(name: string, partitions: number): Work {
  const figure: PartitionsName = `${partitions.toLocaleString('en')} partitions`;
  return {
    name,
    offers: ({ spread }) => spread === true,
    async measure({ process, id }, { repeat, seconds }) {
      const topic = `spread-${id}-${partitions}`;
      if (repeat === 0) await process.call('createPartitions', { topic, partitions }, WARM_UP_MS_MAX);
      const { records, seconds: took } = await process.call('spread', {
        topic,
        partitions,
        size: SMALL_BYTES,
        seconds,
      });
      await delay(SETTLE_MS);
      return { [figure]: records / took };
    },
  };
}
