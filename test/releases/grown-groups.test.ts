/** A group has a member of the previous release while its topic gains a partition. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type Client, connect, json } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { hasReleased, Released } from '../support/released.ts';

const KEYS = 8;

test.runIf(hasReleased).each(['before', 'after'])('a group that begins %s a growth keeps the order', async (when) => {
  const listen = `127.0.0.1:${(await freePorts(1))[0]}`;
  const broker = await createBroker({ storage: 'memory', bootstrap: true, log: { level: 'silent' }, listen });
  onTestFinished(() => broker.stop());
  await broker.ready();
  await using today = await connect(listen);
  await using released = await (await (await Released.build()).client()).connect(listen);
  await today.admin.createTopic({ name: 'accounts' });
  const subscribe = (client: Client) => client.topic('accounts', json<number>()).subscribe({ group: 'billing' });
  let count = 0;
  const write = async (rounds: number): Promise<void> => {
    const accounts = today.topic('accounts', json<number>());
    for (let at = 0; at < rounds * KEYS; at++) await accounts.append({ key: `k${at % KEYS}`, value: ++count });
  };
  await write(5);
  if (when === 'after') await today.admin.setPartitions('accounts', 2);
  const old = subscribe(released);
  await old.started();
  // A running group holds the added partition back from the released member too.
  const members = when === 'before' ? [old] : [old, subscribe(today)];
  await eventually(() => members.every(({ partitions }) => partitions.length === 1), { what: 'the assignment' });
  expect(old.partitions).toEqual([0]);
  await today.admin.setPartitions('accounts', 2);
  await write(2);
  const seen: { key: string | undefined; value: number }[] = [];
  const loops = members.map(async (member) => {
    for await (const { key, value, partition } of member) {
      await sleep(partition === 0 ? 20 : 0);
      seen.push({ key, value });
    }
  });
  await eventually(() => seen.length === count, { what: 'all records' });
  const byKey = (records: typeof seen) => records.toSorted((a, b) => a.key!.localeCompare(b.key!));
  expect(byKey(seen)).toEqual(byKey(seen.toSorted((a, b) => a.value - b.value)));
  await Promise.all([...members.map((member) => member.drain()), ...loops]);
});
