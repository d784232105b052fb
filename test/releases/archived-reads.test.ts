/** Released clients read an archived topic. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { ArchivedSite, firstValues, VALUES } from '../archive/support/archived-site.ts';
import { addressOf } from '../server/kafka/shared-port/cluster.ts';
import { hasReleased, Released, VERSIONS } from '../support/released.ts';

test.runIf(hasReleased)('the subscriptions of all released clients outlast an outage, and skip nothing', async () => {
  const site = await ArchivedSite.start();
  const reading: Promise<string[]>[] = [];
  site.mode = 'failing';
  for (const [at, version] of VERSIONS.entries()) {
    const released = await (await Released.build(version)).client();
    const client = await released.connect(`ws://${addressOf(site.cluster.ids[at % 2]!)}`, { discover: false });
    onTestFinished(() => client.close());
    reading.push(firstValues(client.topic('cold', released.utf8).subscribe({ from: 'earliest' })));
  }
  await sleep(60_000);
  site.mode = 'up';
  expect(await Promise.all(reading)).toEqual(VERSIONS.map(() => VALUES));
});
