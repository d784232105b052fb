/**
 * Two logs differ at the same index and term, which their own checksums cannot reveal (R27). A replica that alone
 * differs is rebuilt from the others. A copy that a majority holds is never discarded because the leader differs.
 */
import { afterEach, expect, test } from 'vitest';
import { decodePeerMessage, encodePeerMessage } from '../../src/partition/replication/peer-codec.ts';
import { patchBatch } from '../../src/protocol/index.ts';
import { encodeEntry, type LogEntry } from '../../storage/index.ts';
import { crashAll, endLater } from './support/endings.ts';
import { damageFile, fileBytes, segmentsOf } from './support/files.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';

const THREE = ['n1', 'n2', 'n3'] as const;
const LOG = '/data/logs/0000000001';
afterEach(crashAll);

function append(cluster: SimCluster, value: string): Promise<unknown> {
  const batch = batchOf([value]);
  const request = { topic: { name: 't' }, partition: 0, batch, producer: undefined };
  return cluster.wait(cluster.broker('n1').append({ ...request, redirect: false }));
}

async function values(cluster: SimCluster, on: string): Promise<string> {
  const start = { kind: 'offset', offset: 0 } as const;
  const request = { topic: { name: 't' }, partition: 0, start, bytesMax: 100_000, waitMs: 0, level: 'any' } as const;
  const { batches } = await cluster.wait(cluster.broker(on).read(request));
  return Buffer.concat(batches).toString('latin1');
}

/** One node receives a forged record instead of 'true', once, in a well-formed entry. */
function deceive(cluster: SimCluster, id: string): void {
  const { handler } = cluster.network.node(id)!;
  const { onMessage } = handler;
  handler.onMessage = (from, groupId, bytes) => {
    if (groupId !== 1 || !Buffer.from(bytes).includes('true')) return onMessage(from, groupId, bytes);
    handler.onMessage = onMessage;
    const { message, entries, previousChain } = decodePeerMessage(bytes, from, id);
    const forged = entries.map((entry, at) => forge(entry, at === 0 ? previousChain! : entries[at - 1]!.header.chain));
    onMessage(
      from,
      groupId,
      Buffer.concat(encodePeerMessage(message, { entries: forged, previousChain: previousChain! })),
    );
  };
}

function forge({ header, payload }: LogEntry, previousChain: LogEntry['header']['chain']): LogEntry {
  if (!Buffer.from(payload).includes('true')) throw new Error('the forged record comes by itself');
  const batch = batchOf(['fake']);
  patchBatch(batch, header.baseOffset, header.term);
  return encodeEntry({ ...header, payload: batch }, previousChain);
}

async function started(deceived: readonly string[]): Promise<SimCluster> {
  const cluster = new SimCluster(THREE);
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t');
  await append(cluster, 'first');
  for (const id of deceived) deceive(cluster, id);
  await append(cluster, 'true');
  await cluster.time.advance(200);
  for (const id of deceived) expect(await values(cluster, id)).toContain('fake');
  return cluster;
}

const said = (cluster: SimCluster, id: string, text: string): boolean =>
  cluster.node(id).lines.some(({ message }) => message.includes(text));

test('a single replica that differs is found by the next append, and copies the log of the others', async () => {
  const cluster = await started(['n2']);
  await append(cluster, 'next');
  expect(said(cluster, 'n2', 'chain checksums differ from those of n1')).toBe(true);
  await cluster.until(() => said(cluster, 'n2', 'a replica has rejoined'), 'n2 has rejoined');
  await cluster.ready();
  expect(await values(cluster, 'n2')).toBe(await values(cluster, 'n1'));
  expect(cluster.damageOn('n2')).toBe('no damage known');
  // It is needed for the majority now.
  await cluster.crash('n3');
  await append(cluster, 'needs both');
});

test('a leader whose log alone differs commits nothing more, and no other replica discards its copy', {
  tags: 'slow',
}, async () => {
  const cluster = await started(['n2', 'n3']);
  const before = await Promise.all(THREE.map((id) => segmentsOf(cluster, id, LOG)));
  await expect(append(cluster, 'next')).rejects.toThrow();
  await cluster.time.advance(30_000);
  // The divergence is reported to the operator, even after restarts.
  for (const id of ['n2', 'n3']) {
    expect(cluster.damageOn(id)).toMatch(
      /rejoining groups: 1 \(chain checksums differ from those of n1 at entry \d+\)/,
    );
    await cluster.crash(id);
    await cluster.start(id);
  }
  await cluster.time.advance(30_000);
  for (const id of ['n2', 'n3']) expect(cluster.damageOn(id)).toContain('chain checksums differ');
  expect(await Promise.all(THREE.map((id) => segmentsOf(cluster, id, LOG)))).toEqual(before);
  for (const id of ['n2', 'n3']) expect(await values(cluster, id)).toContain('fake');
  for (const id of THREE) expect(said(cluster, id, 'the log of a replica is lost')).toBe(false);
});

async function restartWithDamagedForgery(cluster: SimCluster, id: string): Promise<void> {
  await cluster.stop(id);
  const path = (await segmentsOf(cluster, id, LOG)).at(-1)!;
  await damageFile(cluster, id, path, Buffer.from(await fileBytes(cluster, id, path)).indexOf('fake'));
  await cluster.start(id);
  await cluster.until(() => said(cluster, id, 'stored entries are damaged'), 'the damage is found');
}

test('a replica that starts with damage in its divergent entry is rebuilt', { tags: 'slow' }, async () => {
  const cluster = await started(['n2']);
  await restartWithDamagedForgery(cluster, 'n2');
  await cluster.until(() => said(cluster, 'n2', 'a replica has rejoined'), 'n2 has rejoined');
  await cluster.ready();
  expect(await values(cluster, 'n2')).toBe(await values(cluster, 'n1'));
  await cluster.crash('n3');
  await append(cluster, 'needs both');
});

test('a damaged replica keeps its log if only the supplier of the entry differs', { tags: 'slow' }, async () => {
  const cluster = await started(['n2', 'n3']);
  await restartWithDamagedForgery(cluster, 'n2');
  await cluster.time.advance(5_000);
  expect(said(cluster, 'n2', 'the log of a replica is lost')).toBe(false);
});

test('a damaged, divergent replica keeps its log until a majority responds', { tags: 'slow' }, async () => {
  const cluster = await started(['n2']);
  await cluster.stop('n3');
  await restartWithDamagedForgery(cluster, 'n2');
  await cluster.time.advance(5_000);
  expect(said(cluster, 'n2', 'the log of a replica is lost')).toBe(false);
  await cluster.start('n3');
  await cluster.until(() => said(cluster, 'n2', 'a replica has rejoined'), 'n2 has rejoined');
  expect(await values(cluster, 'n2')).toContain('true');
});
