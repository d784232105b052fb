/** The queries of docs/deploy/dashboard.json in a real Prometheus, under the load of `npm run bench` and after it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { readAdminFile } from '../../../bin/cli/admin-file.ts';
import { PANELS, type Panel } from '../../deploy/support/monitoring.ts';
import { startNode } from '../../server/kafka/support/connect.ts';
import { eventually } from '../../support/eventually.ts';
import { HAS_PROMETHEUS, Prometheus } from './support/prometheus.ts';

const WAIT = { pollMs: 500 };
const KAFKA = PANELS.filter(({ title }) => title.includes('Kafka'));
const ARCHIVE = PANELS.filter(({ title }) => title.startsWith('Archive'));
const STATS = PANELS.filter(({ type }) => type === 'stat');

async function valuesOf(prometheus: Prometheus, expr: string): Promise<number[]> {
  const samples = await prometheus.query(expr.replaceAll('$job', 'bench').replaceAll('$__rate_interval', '10s'));
  return samples.map(({ value }) => value).filter((value) => !Number.isNaN(value));
}

/** The color that the thresholds and mappings of a stat panel give its current value. */
async function colorOf(prometheus: Prometheus, { targets, fieldConfig }: Panel): Promise<string | undefined> {
  const { thresholds, mappings } = fieldConfig!.defaults;
  const [value] = await valuesOf(prometheus, targets![0]!.expr);
  if (value === undefined) return mappings?.find(({ options }) => options.match === 'null')?.options.result.color;
  return thresholds!.steps.findLast((step) => step.value === null || step.value <= value)!.color;
}

async function untilAllAre(color: string, prometheus: Prometheus): Promise<void> {
  await eventually(
    async () => {
      for (const panel of STATS) expect(await colorOf(prometheus, panel), panel.title).toBe(color);
      return true;
    },
    { what: `${color} panels`, ...WAIT },
  );
}

async function untilAllHaveData(panels: readonly Panel[], prometheus: Prometheus): Promise<void> {
  for (const { title, targets = [] } of panels) {
    for (const { expr } of targets) {
      await eventually(async () => (await valuesOf(prometheus, expr)).length > 0, {
        what: `data in ${title}`,
        ...WAIT,
      });
    }
  }
}

test('stat panels show the present value, not the last one before an outage', () => {
  expect(STATS.filter(({ targets }) => targets![0]!.instant !== true)).toEqual([]);
});

test.skipIf(!HAS_PROMETHEUS)('every query has data under load, and an outage is red', async (context) => {
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-dashboard-'));
  // A rate that a busy machine sustains. The test ends before the heavy phase.
  const args = ['dist/bench/run.js', 'mixed', '--light', '25', '--seconds', '600', '--dir', dir, '--out', dir];
  const bench = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  bench.stderr.pipe(process.stderr);
  const ended = once(bench, 'close');
  context.onTestFinished(async () => {
    bench.kill('SIGTERM');
    await ended;
    await rm(dir, { recursive: true });
  });
  const addresses = await eventually(
    async () => {
      const [run] = await readdir(dir);
      const nodes = await Promise.all(['n1', 'n2', 'n3'].map((id) => readAdminFile(join(dir, run!, id))));
      return nodes.map(({ url }) => new URL(url).host);
    },
    { what: 'the nodes of the bench', ...WAIT },
  );
  await using prometheus = await Prometheus.start();
  await using _scraping = await prometheus.scrape('bench', addresses);

  await untilAllHaveData(
    PANELS.filter((panel) => ![...KAFKA, ...ARCHIVE].includes(panel)),
    prometheus,
  );
  await untilAllAre('green', prometheus);
  bench.kill('SIGTERM');
  await untilAllAre('red', prometheus);
});

test.skipIf(!HAS_PROMETHEUS)("the row for Kafka's clients has data once one has failed", async () => {
  const { broker, connect } = await startNode({ listen: '127.0.0.1:0' });
  await (await connect()).ask('Metadata', { topics: [{ name: 'missing' }] });
  await using prometheus = await Prometheus.start();
  await using _scraping = await prometheus.scrape('bench', [new URL(broker.url!).host]);
  expect(KAFKA).toHaveLength(4);
  await untilAllHaveData(KAFKA, prometheus);
});

test.skipIf(!HAS_PROMETHEUS)('the row for the archive has data once a topic is archived', async (context) => {
  const url = await mkdtemp(join(tmpdir(), 'logdrive-dashboard-'));
  context.onTestFinished(() => rm(url, { recursive: true }));
  const { broker, client } = await startNode({ listen: '127.0.0.1:0', archive: { url } });
  await client.admin.setArchive('orders', { localMs: 1 });
  await using prometheus = await Prometheus.start();
  await using _scraping = await prometheus.scrape('bench', [new URL(broker.url!).host]);
  expect(ARCHIVE).toHaveLength(4);
  await untilAllHaveData(ARCHIVE, prometheus);
});
