/** Balancing from the console's Nodes screen, in a real browser. Needs `npm run build` and a Chromium. */
import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { expectUsable, openConsole } from './support/console.ts';
import { LiveCluster } from './support/live-cluster.ts';

const executablePath = findChromium();

test.skipIf(executablePath === undefined)(
  'the Nodes screen previews a run, shows its moves, and stops it',
  async () => {
    const config = { raft: { snapshotBytesPerSecond: 1024 * 1024 } };
    const cluster = await LiveCluster.start({
      nodes: ['n1', 'n2'],
      storage: 'disk',
      config,
      zones: { n1: 'east', n2: 'east' },
    });
    onTestFinished(() => cluster.stop());
    await using client = await connect(cluster.urls);
    await client.admin.drainNode('n2');
    await client.admin.createTopic({ name: 'orders', partitions: 2, replicas: 1 });
    for (let at = 0; at < 100; at++) {
      await client.topic('orders').append({ value: new Uint8Array(1_000_000), partition: at % 2 });
    }
    await client.admin.drainNode('n2', false);
    await using browser = await launchChromium(executablePath!);
    const { page, expectSafe } = await openConsole(browser, `${cluster.httpUrl('n1')}/console/#/nodes`);
    const dialog = page.getByRole('dialog');

    await page.getByRole('button', { name: 'Balance' }).click();
    await dialog.getByText(/^1 replica would move: 50 MB to copy/).waitFor();
    expect(await dialog.locator('tbody tr').last().textContent()).toMatch(/^n20 → 1/);
    await expectUsable(page);
    expect((await client.admin.describeBalance()).isDone).toBe(true);

    await dialog.getByRole('button', { name: 'Balance' }).click();
    await page.getByText(/^Balancing: 1 move and .* left, at up to 1.05 MB\/s/).waitFor();
    await page
      .getByRole('region', { name: 'Moves' })
      .getByText(/of 50 MB$/)
      .waitFor();
    await page.setViewportSize({ width: 360, height: 740 });
    await expectUsable(page);

    await page.getByRole('button', { name: 'Stop balancing' }).click();
    await dialog.getByRole('button', { name: 'Stop balancing' }).click();
    await page.getByRole('button', { name: 'Stop balancing' }).first().waitFor({ state: 'detached' });
    const { isDone, nodes } = await client.admin.describeBalance();
    expect([isDone, nodes.map(({ replicas }) => replicas)]).toEqual([true, [2, 0]]);
    await expectSafe();
  },
  120_000,
);
