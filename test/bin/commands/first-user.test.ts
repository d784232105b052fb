/** The commands that give a cluster its first user or issuer, when they run without a token. */
// @module-tag slow
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { TestCluster } from '../../processes/support/test-cluster.ts';
import { logdrive } from '../../support/command.ts';

test('user add prints a token that works, closes every node, and names the schedules that stop', async () => {
  await using cluster = await TestCluster.create({ isNear: true });
  await using before = await connect(cluster.servers);
  await before.admin.createTopic({ name: 'mails' });
  await before.admin.storeSchedule('digest', { cron: '0 8 * * *' }, { topic: 'mails', value: 'a' });

  const { code, stdout, stderr } = await logdrive(['user', 'add', 'alice', '--admin', '-s', cluster.servers]);
  expect([code, stderr]).toEqual([0, expect.stringMatching(/Clients now need a token.*so they stop too: digest\./s)]);
  for (const { address } of cluster.nodes) {
    expect((await fetch(`http://${address}/v1/topics`)).status).toBe(401);
  }
  await using alice = await connect(cluster.servers, { auth: { token: stdout.toString().trim() } });
  expect(await alice.admin.whoami()).toMatchObject({ name: 'alice', admin: true });
});

test('after issuer add, the owner of the data still creates users', async () => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1 });
  const keyFile = join(cluster.dir, 'web.json');
  const added = await logdrive(['issuer', 'add', 'web', '--read', 'a', '--key-out', keyFile, '-s', cluster.servers]);
  expect([added.code, added.stderr]).toEqual([0, expect.stringContaining('Clients now need a token')]);
  const userAdd = ['user', 'add', 'alice', '--admin'];
  expect((await logdrive([...userAdd, '-s', cluster.servers])).stderr).toContain('--data-dir');
  const owner = await logdrive([...userAdd, '--data-dir', cluster.node('n1').dataDir]);
  expect([owner.code, owner.stderr]).toEqual([0, expect.not.stringContaining('Clients now need a token')]);
});
