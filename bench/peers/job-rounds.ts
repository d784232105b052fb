/** The kinds of work for job queues. Each measurement gets a new queue, which is removed afterwards. */
import { type LoopingLoad, RAMP_SHARE } from './job-loads.ts';
import type { JobRatioName, QueueSpec } from './peer.ts';
import { type Contestant, type Numbers, type Round, WARM_UP_MS_MAX, type Work } from './rounds.ts';

const AWAITING = { callers: 50, backlog: 1_000 } as const;
const BULK = { callers: 4, list: 500, backlog: 5_000 } as const;
const ARRIVALS = { clients: 8, perSecond: 200 } as const;
/** The defaults of `client.queue()` and its worker. */
const DEFAULTS = { jobs: 'default', handlers: 10 } as const;

type Settings = Omit<QueueSpec, 'name'>;

async function withQueue<T>({ process, id }: Contestant, settings: Settings, use: () => Promise<T>): Promise<T> {
  await process.call('openQueue', { ...settings, name: `jobs-${id}-${crypto.randomUUID().slice(0, 8)}` });
  const result = await use();
  await process.call('removeQueue', {});
  return result;
}

function jobWork(
  name: string,
  settings: Settings,
  warm: (contestant: Contestant, jobs: number) => Promise<unknown>,
  measure: Work['measure'],
): Work {
  return {
    name,
    offers: ({ openQueue }) => openQueue === true,
    async warm(contestant, jobs) {
      await withQueue(contestant, settings, () => warm(contestant, jobs));
      return {};
    },
    measure: (contestant, round) => withQueue(contestant, settings, () => measure(contestant, round)),
  };
}

function rateOf(name: string, figure: JobRatioName, settings: Settings, load: Omit<LoopingLoad, 'until'>): Work {
  return jobWork(
    name,
    settings,
    ({ process }, jobs) => process.call('looping', { ...load, until: { jobs } }, WARM_UP_MS_MAX),
    async ({ process }, { seconds }) => {
      const { records, seconds: took } = await process.call('looping', { ...load, until: { seconds } });
      return { [figure]: records / took };
    },
  );
}

function awaiting(name: string, figure: JobRatioName, settings: Settings): Work {
  return {
    ...rateOf(name, figure, settings, AWAITING),
    offers: ({ openQueue, polls }) => openQueue === true && polls !== true,
  };
}

/** The CPU time of the servers and the client process so far. */
async function cpuSecondsOf({ system, process }: Contestant): Promise<number> {
  return [...(await system.look()), await process.look()].reduce((sum, { sample }) => sum + sample.cpuSeconds, 0);
}

async function measureArrivals(contestant: Contestant, { seconds }: Round): Promise<Numbers> {
  const jobs = Math.ceil((seconds * ARRIVALS.perSecond) / (1 - RAMP_SHARE));
  const before = await cpuSecondsOf(contestant);
  const { p50, p99 } = await contestant.process.call('arriving', { ...ARRIVALS, jobs });
  return {
    'independent arrivals: time to start, p50': p50,
    'independent arrivals: time to start, p99': p99,
    'independent arrivals: CPU time per job': (1_000 * ((await cpuSecondsOf(contestant)) - before)) / jobs,
  };
}

/** Has one call in flight on each client, so that calls merge as rarely as arrivals do, but without their pauses. */
function warmArrivals({ process }: Contestant, jobs: number): Promise<unknown> {
  const { clients } = ARRIVALS;
  const load = { callers: clients, clients, backlog: 5 * DEFAULTS.handlers, until: { jobs } };
  return process.call('looping', load, WARM_UP_MS_MAX);
}

export const JOB_WORKS: readonly Work[] = [
  awaiting('callers', '50 awaiting callers, 50 handlers', { jobs: 'plain', handlers: 50 }),
  awaiting('named', '50 awaiting callers, 50 handlers, names and results', { jobs: 'named', handlers: 50 }),
  awaiting('named-10', '50 awaiting callers, 10 handlers, names and results', { jobs: 'named', handlers: 10 }),
  jobWork('arrivals', { ...DEFAULTS, clients: ARRIVALS.clients }, warmArrivals, measureArrivals),
  jobWork(
    'enqueue',
    { jobs: 'named', handlers: 50 },
    ({ process }, jobs) => process.call('oneAtATime', { jobs }, WARM_UP_MS_MAX),
    async ({ process }, { seconds }) => {
      const { p50 } = await process.call('oneAtATime', { seconds });
      return { 'one named enqueue at a time, p50': p50 };
    },
  ),
  rateOf('bulk', 'bulk: lists of 500, 500 handlers', { jobs: 'plain', handlers: 500 }, BULK),
];
