import { expect, test } from 'vitest';
import { outcomeOf, scene } from './support/setup.ts';

test('a failed createTopic() does not report TOPIC_NOT_FOUND', async () => {
  const { world, cluster, client } = await scene();
  cluster.incoming = (session, { message }) => {
    if (message.kind !== 'request' || message.body.kind !== 'operation') return false;
    if (message.body.name !== 'createTopic') return false;
    session.socket.cut();
    return true;
  };
  expect(await world.run(outcomeOf(client.admin.ensureTopic({ name: 'logs' })))).toBe('CONNECTION unknown');
});

test('ensureTopic() reports how the existing topic differs from the specification', async () => {
  const { world, client } = await scene({ partitions: 2 });
  const ensure = (spec: object) => world.run(client.admin.ensureTopic({ name: 'orders', ...spec }));
  expect(await ensure({})).toMatchObject({ created: false, differences: [] });
  expect(await ensure({ partitions: 2, retention: {} })).toMatchObject({ differences: [] });
  const spec = { partitions: 3, replicas: 5, retention: { maxAgeMs: 5, settled: true }, compaction: {} };
  expect((await ensure(spec)).differences).toEqual([
    { member: 'partitions', asked: 3, actual: 2 },
    { member: 'replicas', asked: 5, actual: 3 },
    { member: 'retention.maxAgeMs', asked: 5, actual: undefined },
    { member: 'retention.settled', asked: true, actual: false },
    { member: 'compaction.tombstoneRetentionMs', asked: 86_400_000, actual: undefined },
  ]);
  expect(await ensure({ name: 'new', partitions: 3 })).toMatchObject({ created: true, differences: [] });
});

test('dropJobs() is not repeated after a lost response, since it would drop other jobs', async () => {
  const { world, cluster, client } = await scene();
  let requests = 0;
  cluster.incoming = (session, { message }) => {
    if (message.kind !== 'request' || message.body.kind !== 'operation') return false;
    if (message.body.name !== 'dropJobs') return false;
    requests += 1;
    session.socket.cut();
    return true;
  };
  const dropping = client.admin.dropJobs('orders', 'mails', { state: 'dead', count: 5 });
  expect([await world.run(outcomeOf(dropping)), requests]).toEqual(['CONNECTION unknown', 1]);
});
