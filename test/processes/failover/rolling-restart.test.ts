/** The manual's rolling restart on real nodes, one of which returns with a backlog over a slow link. */
import { expect, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { findChromium, launchChromium } from '../../e2e/support/chromium.ts';
import { expectUsable, openConsole } from '../../e2e/support/console.ts';
import { Command, logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';
import { SlowLinks } from '../support/slow-links.ts';
import { STEADY_LEADERS, TestCluster } from '../support/test-cluster.ts';

const executablePath = findChromium();
const LAG = /[\d,]+ records \(\d+[sm]\)/.source;

test.skipIf(executablePath === undefined)('a lagging node shows everywhere, and can-stop waits for it', async () => {
  using links = new SlowLinks('n3');
  await using cluster = await TestCluster.create({ route: links.route, flags: STEADY_LEADERS });
  const [n1, n2, n3] = [cluster.node('n1'), cluster.node('n2'), cluster.node('n3')];
  await using client = await connect(n1.address, { discover: false, requestTimeoutMs: 600_000 });
  await client.admin.ensureTopic({ name: 'events' });
  const events = client.topic('events');
  await n3.drain();
  for (let i = 0; i < 100; i++) await events.append({ value: Buffer.alloc(500_000, i) });
  links.bytesPerSecond = 100_000;
  n3.start();

  const shows = (words: readonly string[], pattern: string) =>
    eventually(
      async () => {
        const { stdout } = await logdrive([...words, '-s', n1.address]);
        if (new RegExp(pattern, 'm').test(`${stdout}`)) return true;
        throw new Error(`it printed:\n${stdout}`);
      },
      { what: `${words.join(' ')} to show ${pattern}`, pollMs: 500 },
    );
  await shows(['cluster', 'can-stop', 'n2'], '^  partition 0 of events: n2 would be stopped, and n3 is behind.$');
  await shows(['cluster', 'info'], `^n3 +yes .* ${LAG}$[^]*^warning: Node n3 lags by ${LAG}`);
  await shows(['topic', 'info', 'events'], ` n3: ${LAG}$`);
  await using browser = await launchChromium(executablePath!);
  const { page } = await openConsole(browser, `http://${n1.address}/console/#/`);
  await page.getByText(/Node n3 lags by/).waitFor();
  for (const screen of ['nodes', 'topics/events/partitions']) {
    await page.goto(`http://${n1.address}/console/#/${screen}`);
    await page.getByText(new RegExp(`^(n3: )?${LAG}$`)).waitFor();
    await expectUsable(page);
  }

  const waiting = new Command(['cluster', 'can-stop', 'n2', '--wait', '-s', n1.address]);
  await eventually(() => waiting.stderr.includes('Waiting: '), { what: 'the command to wait' });
  links.bytesPerSecond = undefined;
  expect((await waiting.finished()).code).toBe(0);
  const { followers } = JSON.parse(
    `${(await logdriveOk(['topic', 'info', 'events', '--output', 'json', '-s', n1.address])).stdout}`,
  ).lag;
  expect(followers.filter(({ records }: { records: number }) => records > 0)).toEqual([]);
  await n2.drain();
  expect(await events.append({ value: Buffer.from('last') })).toMatchObject({ offset: 100 });
});
