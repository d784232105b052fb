/** The kinds of work for job queues. Each measurement gets a new queue, which is removed afterwards. */
import type { LoopingLoad } from './job-loads.ts';
import type { JobRatioName, QueueSpec } from './peer.ts';
import type { Contestant, Numbers, Round, Work } from './rounds.ts';

const AWAITING = { callers: 50, backlog: 1_000 } as const;
const BULK = { callers: 4, list: 500, backlog: 5_000 } as const;
const ARRIVALS = { clients: 8, perSecond: 200 } as const;
/** Single calls for each second of `--seconds`. */
const SINGLE_CALLS = 300;

type Settings = Omit<QueueSpec, 'name'>;

async function withQueue<T>({ process, id }: Contestant, settings: Settings, use: () => Promise<T>): Promise<T> {
  await process.call('openQueue', { ...settings, name: `jobs-${id}-${crypto.randomUUID().slice(0, 8)}` });
  const result = await use();
  await process.call('removeQueue', {});
  return result;
}

function jobWork(name: string, settings: Settings, measure: Work['measure']): Work {
  return {
    name,
    offers: ({ openQueue }) => openQueue === true,
    measure: (contestant, round) => withQueue(contestant, settings, () => measure(contestant, round)),
  };
}

function rateOf(name: JobRatioName, settings: Settings, load: Omit<LoopingLoad, 'until'>): Work {
  return jobWork(name, { ...settings, isSaturated: load.list === undefined }, async ({ process }, { seconds }) => {
    const { records, seconds: took } = await process.call('looping', { ...load, until: { seconds } });
    return { [name]: records / took };
  });
}

/** The CPU time of the servers and the client process so far. */
async function cpuSecondsOf({ system, process }: Contestant): Promise<number> {
  return [...(await system.look()), await process.look()].reduce((sum, { sample }) => sum + sample.cpuSeconds, 0);
}

async function measureArrivals(contestant: Contestant, { seconds }: Round): Promise<Numbers> {
  // A p99 needs more samples than a rate.
  const jobs = Math.ceil(3 * seconds * ARRIVALS.perSecond);
  const before = await cpuSecondsOf(contestant);
  const { p50, p99 } = await contestant.process.call('arriving', { ...ARRIVALS, jobs });
  return {
    'independent arrivals: time to start, p50': p50,
    'independent arrivals: time to start, p99': p99,
    'independent arrivals: CPU time per job': (1_000 * ((await cpuSecondsOf(contestant)) - before)) / jobs,
  };
}

/** The same number of jobs for every system. */
export async function warmUpQueue(contestant: Contestant, jobs: number): Promise<Numbers> {
  const load = { ...AWAITING, until: { jobs } };
  const settings = { jobs: 'named', handlers: 50, isSaturated: true } as const;
  await withQueue(contestant, settings, () => contestant.process.call('looping', load));
  return {};
}

export const JOB_WORKS: readonly Work[] = [
  rateOf('50 awaiting callers, 50 handlers', { jobs: 'plain', handlers: 50 }, AWAITING),
  rateOf('50 awaiting callers, 50 handlers, names and results', { jobs: 'named', handlers: 50 }, AWAITING),
  rateOf('50 awaiting callers, 10 handlers, names and results', { jobs: 'named', handlers: 10 }, AWAITING),
  rateOf('50 awaiting callers, default settings', { jobs: 'default' }, AWAITING),
  jobWork('independent arrivals', { jobs: 'plain', handlers: 50, clients: ARRIVALS.clients }, measureArrivals),
  jobWork('one named enqueue', { jobs: 'named', handlers: 50 }, async ({ process }, { seconds }) => {
    const { p50 } = await process.call('oneAtATime', { jobs: Math.ceil(seconds * SINGLE_CALLS) });
    return { 'one named enqueue at a time, p50': p50 };
  }),
  rateOf('bulk: lists of 500, 500 handlers', { jobs: 'plain', handlers: 500 }, BULK),
];
