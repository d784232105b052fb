/** The HAProxy of the manual, in front of the shared port. It ends with the test. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connectTo } from '../../server/kafka/support/connect.ts';
import type { ListenerCluster } from './listener-cluster.ts';
import { Program } from './program.ts';

/** @param address The host and port that the nodes advertise. */
export async function startBalancer(cluster: ListenerCluster, address: string): Promise<void> {
  const { dir, nodes, kafkaPorts, certificates } = cluster;
  const servers = nodes.map(({ id, clientPort }, at) => `server ${id} 127.0.0.1:${kafkaPorts[at]} port ${clientPort}`);
  const documented = /```haproxy\n([^`]+)/.exec(readFileSync('docs/kafka.md', 'utf8'))![1]!;
  const config = documented
    .replace(/bind .*/, `bind ${address}`)
    .replace(/check-ssl ca-file \S+/, certificates ? `check-ssl ca-file ${certificates.caFile}` : '')
    .replaceAll(/^ +server .*\n/gm, '');
  const file = join(dir, 'haproxy.cfg');
  writeFileSync(file, `global\nmaxconn 200\n${config}${servers.join('\n')}\n`);
  await new Program('HAProxy', ['haproxy', '-db', '-f', file]).until('a node', async () => {
    const wire = await connectTo(address, certificates?.ca);
    return (await wire.ask('ApiVersions', {}, 0).finally(wire.close)).errorCode === 0;
  });
}
