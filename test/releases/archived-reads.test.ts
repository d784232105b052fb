/** A client of the previous release reads an archived topic. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { ArchivedSite, firstValues, VALUES } from '../archive/support/archived-site.ts';
import { addressOf } from '../server/kafka/shared-port/cluster.ts';
import { hasReleased, Released } from '../support/released.ts';

test.runIf(hasReleased)('its subscriptions outlast an outage, and skip nothing', async () => {
  const site = await ArchivedSite.start();
  const reading: Promise<string[]>[] = [];
  site.mode = 'failing';
  const released = await (await Released.build()).client();
  const nodes = site.cluster.ids.slice(0, 2);
  for (const node of nodes) {
    const client = await released.connect(`ws://${addressOf(node)}`, { discover: false });
    onTestFinished(() => client.close());
    reading.push(firstValues(client.topic('cold', released.utf8).subscribe({ from: 'earliest' })));
  }
  await sleep(60_000);
  site.mode = 'up';
  expect(await Promise.all(reading)).toEqual(nodes.map(() => VALUES));
});
