/** The journal of a killed node: the tools read it, and the previous release replays it. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { LEVEL_MIN } from '../../src/protocol/feature-level.ts';
import { journaledEntries } from '../../src/tools/crash-lab/files.ts';
import { replicated } from '../processes/support/replicated.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';

test.runIf(hasReleased)(
  'the previous release opens the directory of a killed node, with its journal or after `wal repair`',
  async () => {
    const { executable } = await Released.build();
    await using cluster = await TestCluster.create({ flags: ['--feature-level-max', `${LEVEL_MIN}`] });
    await using client = await connect(cluster.node('n3').address, { discover: false });
    await client.admin.ensureTopic({ name: 'orders' });
    const node = cluster.node('n1');
    const { dataDir } = node;
    const values: string[] = [];
    const isJournaled = async (): Promise<boolean> => (await journaledEntries(dataDir, 1)).length > 0;
    const appendUntilJournaled = async (): Promise<void> => {
      await cluster.start();
      do {
        values.push(`order ${values.length}`);
        await client.topic('orders', utf8).append({ value: values.at(-1)! });
        await replicated(cluster, 'orders', values.length - 1);
      } while (!(await isJournaled()));
    };
    const wal = async (tool: string, ...flags: string[]): Promise<string> =>
      `${(await logdriveOk(['wal', tool, dataDir, ...flags])).stdout}`;
    const dumpedBatches = async (): Promise<string[]> => (await wal('dump', '--log', '1')).match(/kind=batch.*/g)!;
    const batchesInSegments = async (): Promise<string[]> =>
      (await dumpedBatches()).filter((line) => line.endsWith('.segment'));
    const killWithJournal = async (): Promise<void> => {
      // A checkpoint may come just before the kill.
      do {
        await appendUntilJournaled();
        await node.kill();
      } while (!(await isJournaled()));
    };
    const expectPreviousReleaseToRead = async (): Promise<void> => {
      node.start({ executable });
      await node.ready();
      await using direct = await connect(node.address, { discover: false });
      const read = () => direct.topic('orders', utf8).read({ from: 'earliest', level: 'linearizable' });
      expect((await eventually(read, { what: 'a read' })).records.map(({ value }) => value)).toEqual(values);
      await node.drain();
    };

    await appendUntilJournaled();
    expect((await node.drain()).code).toBe(0);
    expect(await batchesInSegments()).toHaveLength(values.length);

    await killWithJournal();
    await expectPreviousReleaseToRead();

    await killWithJournal();
    const batches = await dumpedBatches();
    expect(await wal('dump', '--log', '1')).toMatch(/journal-\d+\n/);
    expect(JSON.parse(await wal('ls', '--log', '1', '--output', 'json')).at(-1).nextOffset).toBe(batches.length);
    expect(await wal('inspect')).toMatch(/journal-\d+: [1-9]\d* entries/);
    expect(await wal('verify', '--all')).toMatch(/journal-\d+: journal, .* sound/);
    const doctor = await logdrive(['doctor', '--data-dir', dataDir, '--duration', '100ms']);
    expect(`${doctor.stdout}`).toMatch(/warning +journal: .*\n.*keep its files/);

    expect(await wal('repair')).toContain('remove the replayed journal file');
    // The files are checked before the start, after which the other nodes would supply what is missing.
    expect(await batchesInSegments()).toHaveLength(batches.length);
    await expectPreviousReleaseToRead();
  },
);
