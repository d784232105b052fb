/**
 * A leader is paused (SIGSTOP) while another one is elected and acknowledges appends. When it continues, it does not
 * know yet that it was deposed, and handles requests that arrived meanwhile. It must not answer a linearizable read
 * with old data.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { whilePaused } from './support/paused.ts';
import { TestCluster } from './support/test-cluster.ts';
import type { TestNode } from './support/test-node.ts';

const TOPIC = 'orders';
const ASKED_BEFORE = 5;
const ASKED_AFTER = 20;

/** The number of records in a linearizable read of that node; undefined if it refuses. */
async function recordsOn(node: TestNode): Promise<number | undefined> {
  const url = `http://${node.address}/v1/topics/${TOPIC}/records?offset=0&limit=100&level=linearizable`;
  const answer = await fetch(url);
  const body = (await answer.json()) as { records: readonly unknown[]; level: string };
  if (!answer.ok) return undefined;
  expect(body.level).toBe('linearizable');
  return body.records.length;
}

describe('a leader that was paused and deposed', () => {
  test('answers no linearizable read with old data', async () => {
    await using cluster = await TestCluster.create();
    await logdriveOk(['topic', 'create', TOPIC, '-s', cluster.servers]);
    await logdriveOk(['produce', TOPIC, '-s', cluster.servers], { stdin: 'before\n' });
    const paused = await cluster.leaderOf(TOPIC);
    expect(await eventually(() => recordsOn(paused), { what: 'a linearizable read' })).toBe(1);
    const asked = await whilePaused(paused, async () => {
      const others = cluster.others(paused).map(({ address }) => address);
      await logdriveOk(['produce', TOPIC, '-s', others.join(',')], { stdin: 'meanwhile\n' });
      // The kernel accepts these requests, and the resumed process reads them before or after its first tick.
      const early = Array.from({ length: ASKED_BEFORE }, () => recordsOn(paused));
      await sleep(100);
      return early;
    });
    for (let i = 0; i < ASKED_AFTER; i += 1) asked.push(recordsOn(paused));
    const found = await Promise.all(asked);
    expect(found.filter((count) => count !== undefined && count !== 2)).toEqual([]);
    const { stdout } = await logdriveOk(
      ['consume', TOPIC, '-s', paused.address, '-o', 'earliest', '-e', '--level', 'linearizable'],
      {},
    );
    expect(stdout.toString()).toBe('before\nmeanwhile\n');
  });
});
