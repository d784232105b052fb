/** Nodes whose disk fails: their last log line, their exit code, and no acknowledged record is lost. */
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { readAll } from './support/load.ts';
import { TestCluster } from './support/test-cluster.ts';

const PRELOAD = fileURLToPath(new URL('./support/fail-writes.mjs', import.meta.url));
const TOPIC = 'orders';

describe('a write that fails although the disk has space', () => {
  test('ends the node with exit code 1 and a last log line with file and reason', async () => {
    await using cluster = await TestCluster.create({
      env: { NODE_OPTIONS: `--import=${PRELOAD}`, FAIL_WRITES_WITH: 'EIO' },
    });
    await logdriveOk(['topic', 'create', TOPIC, '-s', cluster.servers]);
    await logdriveOk(['produce', TOPIC, '-s', cluster.servers], { stdin: 'kept\n' });
    const leader = await cluster.leaderOf(TOPIC);
    const logFrom = leader.log.length;
    leader.signal('SIGUSR2');
    // The client finds the next leader by itself, and every acknowledged record is kept.
    await logdriveOk(['produce', TOPIC, '-s', cluster.servers], { stdin: 'kept too\n' });
    expect(await leader.exited()).toEqual({ code: 1, signal: null });
    const words = leader.log.slice(logFrom);
    expect(words).toContain('storage failed; the process exits, and recovers at its next start');
    expect(words).toMatch(/EIO \(the disk failed\)/);
    expect(words).toContain(leader.dataDir);
    // No file is written again after a failure, except the witness, for which no acknowledgment waits.
    const failures = words.match(/failing a write to inode \d+/g);
    expect(failures).toEqual([...new Set(failures)]);
    leader.start();
    await leader.ready();
    const records = await eventually(() => readAll(leader, TOPIC, 'linearizable'), { what: 'a linearizable read' });
    expect(records).toHaveLength(2);
  });
});

describe('a file system that becomes read-only', () => {
  test('ends no node: others lead, reads continue, and the node recovers when it can write again', async () => {
    await using cluster = await TestCluster.create({
      env: { NODE_OPTIONS: `--import=${PRELOAD}`, FAIL_WRITES_WITH: 'EROFS' },
    });
    await logdriveOk(['topic', 'create', TOPIC, '-s', cluster.servers]);
    await logdriveOk(['produce', TOPIC, '-s', cluster.servers], { stdin: 'kept\n' });
    const struck = await cluster.leaderOf(TOPIC);
    struck.signal('SIGUSR2');
    await logdriveOk(['produce', TOPIC, '-s', cluster.servers], { stdin: 'kept too\n' });
    const hasReported = async (): Promise<boolean> => /EROFS.*cannot write to a log; retrying/s.test(struck.log);
    await eventually(hasReported, { what: 'the node to report the failed write' });
    expect((await readAll(struck, TOPIC)).length).toBeGreaterThanOrEqual(1);
    struck.signal('SIGUSR2');
    await eventually(async () => (await readAll(struck, TOPIC)).length === 2, { what: 'both records on that node' });
    await struck.ready();
    expect(struck.log).not.toContain('storage failed');
  });
});
