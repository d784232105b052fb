/** Today's nodes on the files of a cluster of 0.5.0 that was killed, with its latest entries only in the journals. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { journaledEntries } from '../../src/tools/crash-lab/files.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';

test.runIf(hasReleased)('records, names, delays and results of 0.5.0 survive a kill and an upgrade', async () => {
  const release = await Released.build('0.5.0');
  await using cluster = await TestCluster.create({ isNear: true, released: { n1: '0.5.0', n2: '0.5.0', n3: '0.5.0' } });
  const addresses = cluster.nodes.map(({ address }) => address);
  await using old = await (await release.client()).connect(addresses);
  await old.admin.ensureTopic({ name: 'orders' });
  await old.admin.ensureTopic({ name: 'mails', streams: true });
  await old.admin.ensureQueue({ topic: 'mails', name: 'send', history: true });
  const before = old.topic('mails', utf8);
  const reminder = await before.enqueue({ name: 'reminder', value: 'pay' }, { afterMs: 86_400_000 });
  const receipt = await before.enqueue({ name: 'receipt', value: 'thanks' });
  const worker = before.queue('send').work(({ value }) => `old ${value}`);
  await before.queue('send').result(receipt.id);
  await worker.drain();
  const waiting = await before.enqueue({ name: 'welcome', value: 'hello' });

  const values: string[] = [];
  const isJournaled = async (): Promise<boolean> => {
    const entries = await Promise.all(cluster.nodes.map(({ dataDir }) => journaledEntries(dataDir, 1)));
    return entries.every(({ length }) => length > 0);
  };
  for (;;) {
    do {
      values.push(`order ${values.length}`);
      await old.topic('orders', utf8).append({ value: values.at(-1)! });
    } while (!(await isJournaled()));
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    // A checkpoint may come just before the kill.
    if (await isJournaled()) break;
    for (const node of cluster.nodes) node.start({ executable: release.executable });
    for (const node of cluster.nodes) await node.ready();
  }

  await old.close();
  await cluster.start();
  await using client = await connect(addresses);
  const read = () => client.topic('orders', utf8).read({ from: 'earliest', level: 'linearizable' });
  expect((await eventually(read, { what: 'a read' })).records.map(({ value }) => value)).toEqual(values);
  const mails = client.topic('mails', utf8);
  for (const [name, { id }] of Object.entries({ reminder, welcome: waiting })) {
    expect(await mails.enqueue({ name, value: 'again' })).toMatchObject({ id, isNew: false });
  }
  const queue = mails.queue('send');
  await using _worker = queue.work(({ value }) => `new ${value}`);
  expect([await queue.result(receipt.id), await queue.result(waiting.id)]).toEqual(['old thanks', 'new hello']);
  expect(await client.admin.getJob('mails', 'send', reminder.id)).toMatchObject({ state: 'postponed' });
  await client.admin.runJob('mails', 'send', reminder.id);
  expect(await queue.result(reminder.id)).toBe('new pay');
  // The name of a finished job is free.
  expect(await mails.enqueue({ name: 'receipt', value: 'again' })).toMatchObject({ isNew: true });
});
