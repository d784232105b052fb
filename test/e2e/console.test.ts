/** A smoke test of the built console in Chromium. console.long.test.ts visits every screen. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { MARKUP, openConsole } from './support/console.ts';
import { LiveCluster } from './support/live-cluster.ts';

const executablePath = findChromium();

test.skipIf(executablePath === undefined)('the console lists a topic, and follows its records', async () => {
  const cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory' });
  onTestFinished(() => cluster.stop());
  await using client = await connect(cluster.urls);
  await client.admin.ensureTopic({ name: 'orders' });
  const orders = client.topic('orders', utf8);
  await orders.append({ value: `book ${MARKUP}` });

  await using browser = await launchChromium(executablePath!);
  const { page, expectSafe } = await openConsole(browser, `${cluster.httpUrl('n1')}/console/#/topics`);
  page.setDefaultTimeout(0);
  const main = page.locator('main');
  await main.getByRole('link', { name: 'orders', exact: true }).click();
  await main.getByText('book').first().waitFor();
  await orders.append({ value: 'pencil' });
  await main.getByText('pencil').first().waitFor();
  expect(await main.textContent()).toContain(MARKUP);
  await expectSafe();
});
