// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../../src/client/index.ts';
import { LiveCluster } from '../../e2e/support/live-cluster.ts';
import { logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

test('`cluster info` describes a node that was removed while it was down', async () => {
  const cluster = await LiveCluster.start({ nodes: ['n1', 'n2', 'n3'], storage: 'disk' });
  try {
    await using client = await connect(cluster.httpUrl('n1'), { discover: false });
    // Both n1 and n2 may be ready through n3 alone, but n1 refuses the removal until it reaches n2.
    await eventually(async () => (await client.admin.cluster()).nodes.every(({ isUp }) => isUp), { what: 'all links' });
    await cluster.stopNode('n3');
    await client.admin.removeNode('n3');
    await eventually(async () => (await client.admin.cluster()).nodes.length === 2, { what: 'n3 to leave' });
    await cluster.startNode('n3');
    await using removed = await connect(cluster.httpUrl('n3'), { discover: false });
    const isRefused = async (): Promise<boolean> => JSON.stringify(await removed.admin.overview()).includes('removed');
    await eventually(isRefused, { what: 'the others to refuse n3' });
    const { stdout } = await logdriveOk(['cluster', 'info', '-s', cluster.httpUrl('n3'), '--timeout', '5s']);
    expect(`${stdout}`).toContain('seen by n3');
  } finally {
    await cluster.stop();
  }
});

test('`cluster info` names a queue without workers and still succeeds, and the metrics show the stall', async () => {
  const cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory' });
  try {
    const url = cluster.httpUrl('n1');
    await using client = await connect(url);
    await client.admin.createTopic({ name: 'mails' });
    await client.admin.ensureQueue({ topic: 'mails', name: 'send' });
    await client.topic('mails', utf8).append({ value: 'hello' });
    await sleep(618_000);
    const { stdout } = await logdriveOk(['cluster', 'info', '-s', url]);
    expect(`${stdout}`).toContain('warning: Queue send of mails has had waiting jobs and no worker');
    const metrics = await (await fetch(`${url}/metrics`)).text();
    expect(metrics).toMatch(/logdrive_queue_stalled_seconds{topic="mails",queue="send",reason="no-worker"} 61\d/);
    expect(metrics).toMatch(/logdrive_queue_healthy_age_seconds{topic="mails",queue="send",reason="no-worker"} 61\d/);
    expect(metrics).toContain('logdrive_queue_stalled_seconds{topic="mails",queue="send",reason="failing"} 0\n');
  } finally {
    await cluster.stop();
  }
});
