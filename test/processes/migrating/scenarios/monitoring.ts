/** The rows under "Monitoring". */
import { connect, json } from '../../../../src/client/index.ts';
import { eventually } from '../../../support/eventually.ts';
import { activeFields, inTrace } from '../../../support/open-telemetry.ts';
import { TestCluster } from '../../support/test-cluster.ts';
import { HOUR_MS, QUIET, type Scenarios } from '../support/scenario.ts';

const TRACE = '1'.repeat(32);
const CALLER = { traceparent: `00-${TRACE}-${'2'.repeat(16)}-01` };
const CHILD = { traceparent: `00-${TRACE}-${'3'.repeat(16)}-01` };

type Fields = Readonly<Record<string, string>>;

const ignore = (): void => undefined;

/** BullMQ's option `telemetry`, on the stand-in for OpenTelemetry. A span stays in the trace of its context. */
const TELEMETRY = {
  contextManager: {
    active: () => activeFields() ?? {},
    with: (fields: Fields, run: () => unknown) => inTrace(fields, run),
    getMetadata: (fields: Fields) => JSON.stringify(fields),
    fromMetadata: (_active: Fields, metadata: string) => JSON.parse(metadata),
  },
  tracer: {
    startSpan: () => ({
      setSpanOnContext: (fields: Fields) => (fields.traceparent === undefined ? fields : CHILD),
      ...{ setAttribute: ignore, setAttributes: ignore, addEvent: ignore, recordException: ignore, end: ignore },
    }),
  },
};

function traceOf(fields: unknown): Record<string, unknown> {
  const { traceparent } = fields as Fields;
  return { trace: traceparent!.split('-')[1], hasOwnSpan: traceparent !== CALLER.traceparent };
}

const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);

/** The value of the first sample of a metrics page that matches. */
function sampleOf(page: string, series: RegExp): number | undefined {
  const line = page.split('\n').find((one) => !one.startsWith('#') && series.test(one));
  return line === undefined ? undefined : Number(line.split(' ').at(-1));
}

export const MONITORING: Scenarios = {
  'Events of all jobs in another process': {
    async bullmq(side, app) {
      const queue = side.queue();
      const [plain, reporting] = [await queue.add('mail', 'plain'), await queue.add('mail', 'reporting')];
      const bad = await queue.add('mail', 'bad');
      side.work(queue, (job) => (job.data === 'bad' ? Promise.reject(new Error('no stamps')) : 'sent'));
      const events = await side.events(queue);
      for (const event of ['completed', 'failed']) {
        events.on(event, ({ jobId }: { jobId: string }) => app.run(`${event} ${jobId}`));
      }
      const seen = await app.starts(3);
      return {
        failed: seen.includes(`failed ${bad.id}`),
        completed: seen.includes(`completed ${reporting.id}`),
        ofAnyWorker: seen.includes(`completed ${plain.id}`),
      };
    },
    async logdrive(side) {
      const queue = await side.queue({ maxDeliveries: 1 });
      await side.client.admin.ensureTopic({ name: 'completed' });
      const plain = await queue.enqueue({ value: 'plain' });
      const plainWorker = queue.work(() => 'sent');
      await queue.result(plain.id);
      await plainWorker.drain();
      const [reporting] = await queue.enqueue([{ value: 'reporting' }, { value: 'bad' }]);
      queue.work((job) => (job.value === 'bad' ? Promise.reject(new Error('no stamps')) : 'sent'), {
        onCompleted: (job) => side.client.topic('completed', json()).append({ value: job.id }),
        onFailed: ignore,
      });
      const observer = side.broker.client();
      const firstOf = async (topic: string): Promise<unknown> => {
        for await (const { value } of observer.topic(topic, json()).subscribe({ from: 'earliest' })) return value;
        return undefined;
      };
      const [failed, completed] = [await firstOf('jobs.dead'), await firstOf('completed')];
      return { failed: failed === 'bad', completed: completed === reporting!.id, ofAnyWorker: completed === plain.id };
    },
    same: { failed: true, completed: true },
    differs: { ofAnyWorker: { bullmq: true, logdrive: false } },
  },

  Metrics: {
    async bullmq(side) {
      const queue = side.queue();
      await queue.add('mail', 0);
      const worker = side.work(queue, ignore);
      await side.reach(queue, 'completed', 1);
      await worker.close();
      for (const n of [1, 2]) await queue.add('mail', n);
      const page = await queue.exportPrometheusMetrics();
      return { waiting: sampleOf(page, /state="waiting"/), completed: sampleOf(page, /queue=.*completed/) };
    },
    async logdrive() {
      // The test broker has no metrics.
      await using cluster = await TestCluster.create({ isNear: true, nodes: 1 });
      const { address } = cluster.nodes[0]!;
      await using client = await connect(address);
      const queue = await client.queue('jobs', { holdMs: HOUR_MS });
      const worker = queue.work(ignore);
      await queue.result((await queue.enqueue({ value: 0 })).id);
      await worker.drain();
      await queue.enqueue([{ value: 1 }, { value: 2 }]);
      const waitingIn = (page: string) => sampleOf(page, /^logdrive_queue_waiting.*queue="jobs"/);
      const scrape = async (): Promise<string | false> => {
        const page = await (await fetch(`http://${address}/metrics`)).text();
        return waitingIn(page) === 2 && page;
      };
      const page = await eventually(scrape, { what: 'the metrics of the queue' });
      return { waiting: waitingIn(page), completed: sampleOf(page, /(?=.*queue="jobs")(?=.*(completed|settled))/) };
    },
    same: { waiting: 2 },
    differs: { completed: { bullmq: 1, logdrive: undefined } },
  },

  'Counts per minute': {
    async bullmq(side) {
      const queue = side.queue();
      for (const value of ['good', 'good', 'bad']) await queue.add('mail', value);
      const metrics = { maxDataPoints: 10_080 };
      side.work(queue, (job) => (job.data === 'bad' ? Promise.reject(new Error('no stamps')) : 'sent'), { metrics });
      await side.reach(queue, 'completed', 2);
      await side.reach(queue, 'failed', 1);
      // A minute gets its data point only when a job ends in a later one. The total has all jobs.
      const totals = () =>
        Promise.all(['completed', 'failed'].map(async (state) => (await queue.getMetrics(state)).meta.count));
      const counted = await totals();
      for (const state of ['completed', 'failed']) await queue.clean(0, 0, state);
      return { counted, afterRemoval: await totals() };
    },
    async logdrive(side) {
      const queue = await side.queue({ maxDeliveries: 1 });
      await queue.enqueue(['good', 'good', 'bad'].map((value) => ({ value })));
      queue.work((job) => (job.value === 'bad' ? Promise.reject(new Error('no stamps')) : 'sent'), QUIET);
      await side.reach(queue, 'completed', 2);
      await side.reach(queue, 'dead', 1);
      const totals = async (): Promise<number[]> => {
        const { completed, dead } = await queue.throughput({ intervals: 10_080 });
        return [sum(completed), sum(dead)];
      };
      const counted = await totals();
      await queue.removeCompletedJobs({ all: true });
      await queue.dropJobs({ state: 'dead' });
      return { counted, afterRemoval: await totals() };
    },
    same: { counted: [2, 1] },
    differs: { afterRemoval: { bullmq: [2, 1], logdrive: [0, 0] } },
  },

  Traces: {
    async bullmq(side, app) {
      const queue = side.queue({ telemetry: TELEMETRY });
      side.work(queue, () => app.run(activeFields()), { telemetry: TELEMETRY });
      await inTrace(CALLER, () => queue.add('mail', 0));
      return traceOf((await app.starts(1))[0]);
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      queue.work(() => app.run(activeFields()));
      await inTrace(CALLER, () => queue.enqueue({ value: 0 }));
      return traceOf((await app.starts(1))[0]);
    },
    same: { trace: TRACE },
    differs: { hasOwnSpan: { bullmq: true, logdrive: false } },
  },
};
