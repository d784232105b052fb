/** The options of kafka-consumer-groups. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connectTo, coordinates, joinAlone } from '../../server/kafka/support/connect.ts';
import { Member } from '../../server/kafka/support/member.ts';
import { batchOf, commit, produce } from '../../server/kafka/support/requests.ts';
import { HAS_KAFKA } from '../../support/apache-kafka.ts';
import { javaCommand } from '../support/java.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import { Program, WAIT_MS } from '../support/program.ts';

test.skipIf(!HAS_KAFKA)('kafka-consumer-groups lists, describes, resets and deletes', async () => {
  await using cluster = await ListenerCluster.start({ nodes: 1 });
  const { admin } = cluster.client;
  const tool = new Program('consumer-groups', javaCommand('test/kafka/clients/drivers/GroupTool.java', cluster.dir));
  const run = async (flags: string): Promise<string> => {
    tool.write([`--bootstrap-server ${cluster.bootstrap} --timeout ${WAIT_MS} ${flags}`]);
    await tool.until(flags, () => tool.lines.at(-1) === 'finished');
    return tool.lines.splice(0).slice(0, -1).join('\n').replaceAll(/ +/g, ' ').trim();
  };
  for (const name of ['orders', 'other']) await admin.ensureTopic({ name });
  const wire = await connectTo(cluster.bootstrap);
  const times = [1_000, 2_000, 3_000, Date.now()];
  await produce(wire, 'orders', batchOf(times.map((timestampMs) => ({ value: 'v', timestampMs }))));
  const member = await joinAlone(wire, 'billing', 'orders');
  await commit(wire, member, 'orders', 1);
  await commit(wire, member, 'other', 0);

  for (const [flags, output] of [
    ['--list', /^billing$/],
    ['--list --state stable --type classic', /^billing Classic Stable/m],
    ['--list --state empty', /^GROUP STATE$/],
    ['--describe --all-groups', /^billing orders 0 1 4 3 /m],
    ['--describe --group billing --offsets --verbose', /^billing orders 0 - 1 4 3 /m],
    ['--describe --group billing --members --verbose', /127\.0\.0\.1 .* orders:0/],
    ['--describe --group billing --state', /range Stable 1$/],
    ['--reset-offsets --group billing --all-topics --to-latest --execute', /can only be reset if .* inactive/],
    ['--delete --group billing', /GroupNotEmptyException/],
    ['--delete-offsets --group billing --topic orders', /actively subscribed/],
    ['--delete-offsets --group billing --topic other:0', /^other 0 Successful/m],
  ] as const) {
    expect.soft(await run(flags), flags).toMatch(output);
  }

  await coordinates(wire, 'modern');
  const modern = await new Member(wire, 'a', { groupId: 'modern' }).settle();
  await modern.commit(0, 3);
  for (const [flags, output] of [
    ['--list --type consumer', /^GROUP TYPE\s+modern Consumer$/],
    ['--describe --group modern', /^modern orders 0 3 4 1 a /m],
    ['--describe --group modern --members --verbose', /127\.0\.0\.1 .* orders:0 .* orders:0/],
    ['--describe --group modern --state', /uniform Stable 1$/],
  ] as const) {
    await modern.beat();
    expect.soft(await run(flags), flags).toMatch(output);
  }

  await modern.beat({ memberEpoch: -1 });
  await wire.ask('LeaveGroup', member, 2);
  const file = join(cluster.dir, 'offsets.csv');
  writeFileSync(file, await run('--reset-offsets --group billing --topic orders --to-offset 2 --dry-run --export'));
  for (const [flags, next] of [
    ['--all-topics --to-current', 1],
    ['--topic orders --to-latest', 4],
    ['--topic orders:0 --shift-by -1', 3],
    ['--topic orders --to-earliest', 0],
    ['--topic orders --to-datetime 1970-01-01T00:00:01.500Z', 1],
    ['--topic orders --by-duration P1D', 3],
    [`--from-file ${file}`, 2],
  ] as const) {
    await run(`--reset-offsets --group billing --execute ${flags}`);
    expect.soft((await admin.describeGroup('billing')).partitions, flags).toMatchObject([{ topic: 'orders', next }]);
  }
  await run('--delete --all-groups');
  expect(await run('--list')).toBe('');
});
