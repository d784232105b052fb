/** The example docs/examples/debezium, with PostgreSQL, Kafka Connect and Chromium. */
import { readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { findChromium, launchChromium, newPage, trustIn } from '../../e2e/support/chromium.ts';
import { HAS_KAFKA } from '../../support/apache-kafka.ts';
import { freePorts } from '../../support/free-ports.ts';
import { HAS_POSTGRES, startPostgres } from '../../support/postgres.ts';
import { hasTools, toolPath } from '../../support/tools.ts';
import { kafkaCommand } from '../support/java.ts';
import { Program } from '../support/program.ts';
import { Guide } from './guide.ts';

const EXAMPLE = 'docs/examples/debezium';
const TOPIC = 'shop.public.orders';
const chromium = findChromium();
const canRun = HAS_KAFKA && HAS_POSTGRES && hasTools('debezium') && chromium !== undefined;

const textOf = (...path: readonly string[]): string => readFileSync(join(...path), 'utf8');

test.skipIf(!canRun)("a queue and a browser follow a PostgreSQL table through a leader's crash", async () => {
  const [databasePort, restPort, sitePort] = await freePorts(3);
  const site = `http://localhost:${sitePort}`;
  const guide = await Guide.follow('Debezium', ['--http-origins', site]);
  const { cluster } = guide;
  const postgres = await startPostgres(databasePort);
  onTestFinished(async () => await postgres[Symbol.asyncDispose]());
  const { pool } = postgres;
  await pool.query('CREATE TABLE orders (id integer PRIMARY KEY, status text)');
  await pool.query("INSERT INTO orders SELECT generate_series(1, 100), 'new'");

  const file = guide.write('connect.properties', textOf(EXAMPLE, 'connect.properties'), {
    '127.0.0.1:8083': `127.0.0.1:${restPort}`,
    '/opt/connect-plugins': dirname(realpathSync(toolPath('debezium'))),
  });
  const env = { ...guide.envOf('connect'), ...postgres.env, PGHOST: '127.0.0.1', PGPASSWORD: 'unused' };
  const connect = new Program('Connect', kafkaCommand('org.apache.kafka.connect.cli.ConnectDistributed', file), env);
  await connect.until('its start', async () => (await fetch(`http://127.0.0.1:${restPort}/health`)).ok);
  const created = await fetch(`http://127.0.0.1:${restPort}/connectors`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: textOf(EXAMPLE, 'orders.json'),
  });
  expect(created.status, await created.text()).toBe(201);

  const shipping = new Program('shipping.mjs', [process.execPath, join(EXAMPLE, 'shipping.mjs')], {
    ...guide.envOf('shipping'),
    WEB_KEY: textOf(cluster.dir, 'web.json'),
    PORT: String(sitePort),
  });
  await shipping.until('its start', () => shipping.events('open').includes(site));
  const certificates = cluster.nodes.map(({ id }) => textOf(cluster.certificates!.dirOf(id), 'tls.crt'));
  const browser = await launchChromium(chromium!, [trustIn(...certificates)]);
  onTestFinished(() => browser.close());
  const page = await newPage(browser);
  await page.goto(site);
  const pageShowsTable = async (): Promise<void> => {
    const { rows } = await pool.query('SELECT * FROM orders');
    const expected = rows.map(({ id, status }) => `${id}: ${status}`).sort();
    await connect.until('the page to show the table', async () => {
      return (await page.locator('li').allTextContents()).sort().join() === expected.join();
    });
  };
  await pageShowsTable();

  const paid = Array.from({ length: 90 }, (_, at) => String(at + 1));
  for (const id of paid) {
    await pool.query("UPDATE orders SET status = 'paid' WHERE id = $1", [id]);
    if (id === '30') await pageShowsTable();
    if (id === '60') await cluster.killLeader(TOPIC);
  }
  await pool.query('DELETE FROM orders WHERE id = 100');
  await pool.query("INSERT INTO orders VALUES (101, 'new')");
  await pageShowsTable();

  await shipping.until('all paid orders', () => new Set(shipping.events('shipping')).size >= paid.length);
  expect(new Set(shipping.events('shipping'))).toEqual(new Set(paid));
  const operations = (await cluster.read(TOPIC)).map(({ value }) => JSON.parse(value).op);
  expect(operations.join('')).toBe(`${'r'.repeat(100)}${'u'.repeat(paid.length)}dc`);
});
