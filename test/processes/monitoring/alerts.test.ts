/**
 * docs/deploy/alerts.yaml in a real Prometheus, with one cluster of real nodes for each fault. Prometheus has each rule
 * twice: unchanged, and with the label `scaled`, where a minute is a second and `for` is one second.
 */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { serveLag } from '../../../bin/commands/mirror/lag-server.ts';
import { connect, utf8 } from '../../../src/client/index.ts';
import { ALERTS, type Alert } from '../../deploy/support/monitoring.ts';
import { Command } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { Mirror, Region } from '../../tools/mirror/support.ts';
import { SlowLinks } from '../support/slow-links.ts';
import { TestCluster } from '../support/test-cluster.ts';
import { FAULTS, FLAGS, LIMITS, type Scene, WITHOUT_FAULT } from './support/faults.ts';
import { HAS_PROMETHEUS, Prometheus } from './support/prometheus.ts';

const RESTART = 'rolling restart';
const MIRROR_ALERT = 'LogdriveMirrorBehind';
const BACKUP_ALERT = 'LogdriveBackupStale';
const WAIT = { pollMs: 250 };
const MINUTES: Readonly<Record<string, number>> = { m: 1, h: 60, d: 1_440 };

function scaled({ alert, expr }: Alert): object {
  const [limit, smaller] = LIMITS[alert] ?? ['', ''];
  expect(expr).toContain(limit);
  const inSeconds = (_: string, count: string, unit: string): string => `${Number(count) * MINUTES[unit]!}s`;
  return {
    alert,
    expr: expr.replace(limit, smaller).replace(/\b(\d+)([mhd])\b/g, inSeconds),
    for: '1s',
    labels: { scaled: 'yes' },
  };
}

test('each alert has a fault, or is listed without one', () => {
  expect(new Set([...FAULTS.flatMap(({ raises }) => raises), MIRROR_ALERT, BACKUP_ALERT, ...WITHOUT_FAULT])).toEqual(
    new Set(ALERTS.map(({ alert }) => alert)),
  );
});

describe.skipIf(!HAS_PROMETHEUS)('with Prometheus', { concurrent: true }, () => {
  let prometheus: Prometheus;

  beforeAll(async () => {
    prometheus = await Prometheus.start([...ALERTS, ...ALERTS.map(scaled)]);
  });
  afterAll(() => prometheus?.[Symbol.asyncDispose]());

  async function alertsOf(query: string): Promise<string[]> {
    return [...new Set((await prometheus.query(query)).map(({ labels }) => labels.alertname!))];
  }

  /** Waits until a scrape after this call finds every node ready, and no scaled alert is pending or firing. */
  async function untilSilent(job: string, cluster: TestCluster): Promise<void> {
    const ready = `logdrive_ready{job="${job}"} == 1 and timestamp(up{job="${job}"}) > ${Date.now() / 1_000 + 1}`;
    await eventually(
      async () => {
        expect(await prometheus.query(ready)).toHaveLength(cluster.nodes.length);
        expect((await alertsOf(`ALERTS{job="${job}", scaled="yes"}`)).join()).toBe('');
        return true;
      },
      { what: 'all alerts to resolve', ...WAIT },
    );
  }

  async function withScene(job: string, nodes: number, use: (scene: Scene) => Promise<void>): Promise<void> {
    using links = new SlowLinks('n3');
    await using cluster = await TestCluster.create({ nodes, flags: FLAGS, route: links.route });
    await using _scraping = await prometheus.scrape(job, cluster.servers.split(','));
    await using client = await connect(cluster.servers, { requestTimeoutMs: 60_000, connectTimeoutMs: 30_000 });
    await client.admin.ensureTopic({ name: 'orders' });
    await client.topic('orders', utf8).append({ value: 'first' });
    await untilSilent(job, cluster);
    await use({ cluster, client, links });
  }

  // The scaled rules show that the silence does not depend on the test being shorter than a `for`: each condition ends
  // when the node is back.
  test('a rolling restart raises no alert', () =>
    withScene(RESTART, 3, async ({ cluster, client }) => {
      const orders = client.topic('orders', utf8);
      await client.admin.ensureQueue({ topic: 'orders', name: 'mails' });
      orders.queue('mails').work(() => undefined);
      const consumed = (async () => {
        for await (const _ of orders.subscribe({ group: 'reports', saveMs: 100 }));
      })();
      for (const node of cluster.nodes) {
        await orders.appendLater({ value: 'delayed' }, { afterMs: 1_000 });
        await node.drain();
        await orders.append({ value: node.id });
        const down = `up{job="${RESTART}", instance="${node.address}"} == 0`;
        await eventually(async () => (await prometheus.query(down)).length === 1, { what: 'a failed scrape', ...WAIT });
        await cluster.start();
        await untilSilent(RESTART, cluster);
      }
      await Promise.all([client.drain(), consumed]);
      expect(await alertsOf(`count_over_time(ALERTS{job="${RESTART}", scaled="", alertstate="firing"}[1h])`)).toEqual(
        [],
      );
    }));

  test(`${MIRROR_ALERT}: no mirror has connected, or the source is down`, async () => {
    const job = 'copy';
    const until = (what: string, query: string): Promise<boolean> =>
      eventually(async () => (await prometheus.query(query)).length > 0, { what, ...WAIT });
    const alert = `ALERTS{job="${job}", scaled="yes", alertname="${MIRROR_ALERT}", alertstate="firing"}`;
    await using eu = await Region.start();
    await using us = await Region.start();
    await eu.admin.ensureTopic({ name: 'orders' });
    let running: Mirror | undefined;
    const server = await serveLag('127.0.0.1:0', () => running?.lags);
    using _server = { [Symbol.dispose]: server.close };
    await using _scraping = await prometheus.scrape(job, [`127.0.0.1:${server.port}`]);
    await until('the alert without a mirror', alert);
    await using mirror = new Mirror(eu, us, { stateMs: 500 });
    running = mirror;
    await until('its end', `absent(${alert})`);
    await eu.broker.stop();
    await until('the alert of the outage', `${alert} and on (job) logdrive_mirror_lag_seconds > 3`);
  });

  test(`${BACKUP_ALERT}: there is no backup yet, or the cluster is down`, async () => {
    const job = 'saving';
    const until = (what: string, query: string): Promise<boolean> =>
      eventually(async () => (await prometheus.query(query)).length > 0, { what, ...WAIT });
    const alert = `ALERTS{job="${job}", scaled="yes", alertname="${BACKUP_ALERT}", alertstate="firing"}`;
    await using cluster = await TestCluster.create({ nodes: 1, start: false });
    const address = `127.0.0.1:${(await freePorts(1))[0]}`;
    const flags = ['--every', '500ms', '--metrics', address, '-s', cluster.servers];
    const backup = new Command(['snapshot', 'save', join(cluster.dir, 'backups/'), ...flags]);
    await using _scraping = await prometheus.scrape(job, [address]);
    await until('the alert without a backup', alert);
    await cluster.start();
    await until('its end', `absent(${alert})`);
    await cluster.nodes[0]!.kill();
    await until(
      'the alert of the outage',
      `${alert} and on (job) logdrive_backup_recovery_point_timestamp_seconds > 0`,
    );
    backup.process.kill('SIGTERM');
    expect((await backup.finished()).code).toBe(0);
  });

  for (const { name, nodes, raises, mayRaise = [], isSkipped, cause, repeat } of FAULTS) {
    test.skipIf(isSkipped)(`${raises.join(', ')}: ${name}`, () =>
      withScene(name, nodes, async (scene) => {
        await cause?.(scene);
        await eventually(
          async () => {
            await repeat?.(scene);
            const firing = await alertsOf(`ALERTS{job="${name}", scaled="yes", alertstate="firing"}`);
            const isExpected = (alert: string): boolean => raises.includes(alert) || mayRaise.includes(alert);
            if (raises.every((alert) => firing.includes(alert)) && firing.every(isExpected)) return true;
            throw new Error(`firing: ${firing.join(', ')}`);
          },
          { what: raises.join(', '), ...WAIT },
        );
      }),
    );
  }
});
