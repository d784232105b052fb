/**
 * Changes or deletes bytes while a node is stopped, on one replica or at different positions on all replicas. Each
 * entry has an intact copy left, so the nodes must repair themselves.
 */
import { createHash } from 'node:crypto';
import { appendFile, copyFile, open, readFile, rename, rm, stat, truncate } from 'node:fs/promises';
import type { JournaledItem } from '../../../../storage/index.ts';
import { eventually } from '../eventually.ts';
import { journaledEntries, listedSegments, segmentsOf, TOPIC_LOG } from '../files.ts';
import type { Lab, LabNode } from '../lab.ts';
import type { Evidence, Fault } from './fault.ts';

const BLOCK_BYTES = 4_096;
const GARBAGE_BYTES_MAX = 20_000;
/** Number of sealed segments that a log must have before the fault. */
const SEALED_MIN = 6;
/** Number of damaged files on one node. */
const FILES_DAMAGED = 3;
/** Number of entries that only the journal must have before it is damaged. */
const JOURNALED_MIN = 4;
const FILLED_WITHIN_MS = 60_000;

type Damage = (file: string, lab: Lab) => Promise<string>;

const DAMAGES: Readonly<Record<string, Damage>> = {
  'flipped bit': async (file, lab) => {
    const { size } = await stat(file);
    const at = lab.random.below(size);
    await patch(file, at, 1, (bytes) => {
      bytes[0]! ^= 1 << lab.random.below(8);
    });
    return `one bit at ${at}`;
  },
  'zeroed block': async (file, lab) => {
    const blocks = blocksOf(await readFile(file));
    const at = blocks.indexOf(lab.random.pick(blocks.filter((block) => block.some((byte) => byte !== 0))));
    await patch(file, at * BLOCK_BYTES, BLOCK_BYTES, (bytes) => bytes.fill(0));
    return `${BLOCK_BYTES} bytes at ${at * BLOCK_BYTES}`;
  },
  'misdirected write': async (file, lab) => {
    const blocks = blocksOf(await readFile(file));
    const block = lab.random.pick(blocks);
    const to = blocks.indexOf(lab.random.pick(blocks.filter((other) => !other.equals(block))));
    await patch(file, to * BLOCK_BYTES, BLOCK_BYTES, (there) => there.set(block.subarray(0, there.length)));
    return `block ${blocks.indexOf(block)} over block ${to}`;
  },
  'cut file': async (file, lab) => {
    const { size } = await stat(file);
    const at = lab.random.below(size);
    await truncate(file, at);
    return `cut at ${at} of ${size}`;
  },
  'deleted file': async (file) => {
    await rm(file);
    return 'deleted';
  },
};

export const CORRUPTIONS: readonly Fault[] = [
  ...Object.entries(DAMAGES).map(([name, damage]) =>
    fault(`${name}, sealed segments of one node`, FILES_DAMAGED, async (lab) => {
      const victim = await lab.pick(lab.random.chance(0.5) ? 'leader' : 'follower');
      return damaged(lab, [victim], async (node) => {
        const sealed = await sealedOf(node);
        const done: string[] = [];
        for (let n = 0; n < FILES_DAMAGED; n++) {
          const [file] = sealed.splice(lab.random.below(sealed.length), 1) as [string];
          done.push(`${short(file)}: ${await damage(file, lab)}`);
        }
        return `${node.node.id} ${done.join(', ')}`;
      });
    }),
  ),
  ...['flipped bit', 'zeroed block'].map((name) =>
    fault(`${name}, different sealed segments of all nodes`, 3, async (lab) => {
      const at = [0.1, 0.4, 0.7];
      return damaged(lab, lab.nodes, async (node) => {
        const sealed = await sealedOf(node);
        const file = sealed[Math.floor(at[lab.nodes.indexOf(node)]! * sealed.length)]!;
        return `${node.node.id} ${short(file)}: ${await DAMAGES[name]!(file, lab)}`;
      });
    }),
  ),
  fault('two sealed segments swapped', 1, async (lab) => {
    const victim = await lab.pick('follower');
    return damaged(lab, [victim], async (node) => {
      const sealed = await sealedOf(node);
      const at = lab.random.below(sealed.length - 1);
      const [one, other] = [sealed[at]!, sealed[at + 1]!];
      await rename(one, `${one}.aside`);
      await rename(other, one);
      await rename(`${one}.aside`, other);
      return `${node.node.id}: ${short(one)} and ${short(other)}`;
    });
  }),
  fault('flipped bit, last segment of one node', 1, async (lab) => {
    const victim = await lab.pick('follower');
    return damaged(lab, [victim], async (node) => {
      const file = await activeOf(node);
      const bytes = await readFile(file);
      // Segment files are allocated in advance; the trailing zeros are unused.
      const written = bytes.findLastIndex((byte) => byte !== 0) + 1;
      const at = lab.random.below(written);
      await patch(file, at, 1, (one) => {
        one[0]! ^= 1 << lab.random.below(8);
      });
      return `${node.node.id} ${short(file)}: one bit at ${at} of ${written}`;
    });
  }),
  fault('end of a log, while the third node lags', 1, (lab) => damagedEnd(lab, zeroSegmentEnd)),
  fault('journal, while the third node lags', 1, (lab) => damagedEnd(lab, (victim) => damageJournal(lab, victim))),
  fault('journal of one node', 1, async (lab) => {
    await lab.repaired();
    const victim = await lab.pick(lab.random.chance(0.5) ? 'leader' : 'follower');
    return { tookEffect: true, detail: await damageJournal(lab, victim) };
  }),
  fault('garbage behind the last segment', 1, async (lab) => {
    const victim = await lab.pick('follower');
    return damaged(lab, [victim], async (node) => {
      const file = await activeOf(node);
      const garbage = Buffer.alloc(1 + lab.random.below(GARBAGE_BYTES_MAX));
      for (let at = 0; at < garbage.length; at++) garbage[at] = lab.random.below(256);
      await appendFile(file, garbage);
      return `${node.node.id} ${short(file)}: ${garbage.length} bytes`;
    });
  }),
  fault('sealed segment with the bytes of another', 1, async (lab) => {
    const victim = await lab.pick('follower');
    return damaged(lab, [victim], async (node) => {
      const sealed = await sealedOf(node);
      const file = lab.random.pick(sealed);
      const older = sealed[(sealed.indexOf(file) + 1) % sealed.length]!;
      await copyFile(older, file);
      return `${node.node.id}: ${short(older)} in the place of ${short(file)}`;
    });
  }),
];

function fault(name: string, events: number, run: Fault['run']): Fault {
  return { name: `corruption: ${name}`, group: 'corruption', needsImages: false, events, run };
}

async function damaged(
  lab: Lab,
  victims: readonly LabNode[],
  damage: (node: LabNode) => Promise<string>,
): Promise<Evidence> {
  await eventually(
    async () => (await Promise.all(lab.nodes.map(filesOf))).every((files) => files.length > SEALED_MIN),
    { what: 'logs with some sealed segments', timeoutMs: FILLED_WITHIN_MS, pollMs: 100 },
  );
  // Earlier damage, possibly on other nodes, must be repaired first, so that each entry keeps an intact copy.
  await lab.repaired();
  await Promise.all(victims.map(({ node }) => node.kill()));
  const details: string[] = [];
  let tookEffect = true;
  for (const victim of victims) {
    const before = await digestOf(victim);
    const listed = await listedSegments(victim.disk.dataDir, TOPIC_LOG);
    const packed = listed.filter(({ packedBytes }) => packedBytes !== undefined).length;
    details.push(`${await damage(victim)}${packed === 0 ? '' : ` (${packed} of ${listed.length} segments packed)`}`);
    tookEffect &&= (await digestOf(victim)) !== before;
  }
  return { tookEffect, detail: details.join('; ') };
}

/** The damaged follower and the lagging one return first. If they elected a leader, it would lack records. */
async function damagedEnd(lab: Lab, killAndDamage: (victim: LabNode) => Promise<string>): Promise<Evidence> {
  await lab.repaired();
  const { leader: intact } = await lab.leadership();
  const [victim, lagging] = lab.others(intact) as [LabNode, LabNode];
  await lagging.node.kill();
  await lab.moreAcks(300);
  const detail = await killAndDamage(victim);
  await intact.node.kill();
  for (const { node } of [victim, lagging]) node.start();
  const report = async (): Promise<string> => (await fetch(`http://${victim.node.address}/readyz?verbose`)).text();
  await eventually(async () => (await report()).includes(`${TOPIC_LOG} (in doubt on `), {
    what: 'the report of a waiting partition',
    timeoutMs: FILLED_WITHIN_MS,
  });
  return { tookEffect: true, detail };
}

async function zeroSegmentEnd(victim: LabNode): Promise<string> {
  await victim.node.kill();
  const file = await activeOf(victim);
  const bytes = await readFile(file);
  // The first block is the segment's header. One byte of garbage precedes the zeros, even in an empty segment.
  const written = Math.max(
    BLOCK_BYTES,
    bytes.findLastIndex((byte) => byte !== 0),
  );
  const from = BLOCK_BYTES + Math.floor((written - BLOCK_BYTES) / 2);
  await truncate(file, from);
  await appendFile(file, Buffer.alloc(written - from + 1).fill(0xff, 0, 1));
  return `${victim.node.id} ${short(file)}: zeros from ${from} to ${written}`;
}

/** Kills the node, and destroys a block whose entries are in no segment yet. */
async function damageJournal(lab: Lab, victim: LabNode): Promise<string> {
  const entries = await lab.load.withSlowWriters(() => killWithJournal(victim));
  const { file, position, header } = lab.random.pick(entries);
  const how = lab.random.pick(['flipped bit', 'zeroed block', 'cut file', 'deleted file']);
  // The checksum and the magic number stay, since zeros from a block boundary on may leave no evidence.
  const at = position + 8;
  if (how === 'flipped bit') await patch(file, at, 1, (bytes) => bytes.fill(bytes[0]! ^ 1));
  else if (how === 'zeroed block') await patch(file, at, BLOCK_BYTES, (bytes) => bytes.fill(0));
  else if (how === 'cut file') await truncate(file, at);
  else await rm(file);
  return `${victim.node.id} ${short(file)}: ${how} at entry ${header.index}, one of ${entries.length} in no segment`;
}

/** Kills the node at a moment when some entries of the topic are only in its journal, and returns them. */
function killWithJournal({ node, disk }: LabNode): Promise<JournaledItem[]> {
  const journaled = async (): Promise<JournaledItem[] | undefined> => {
    const entries = await journaledEntries(disk.dataDir, TOPIC_LOG);
    return entries.length >= JOURNALED_MIN ? entries : undefined;
  };
  return eventually(
    async () => {
      if (!node.isRunning) node.start();
      if ((await journaled()) === undefined) return undefined;
      await node.kill();
      return journaled();
    },
    { what: `entries in the journal of ${node.id}`, timeoutMs: FILLED_WITHIN_MS, pollMs: 100 },
  );
}

/** Hash of names and contents of all segments. */
async function digestOf(node: LabNode): Promise<string> {
  const hash = createHash('sha256');
  for (const file of await filesOf(node)) hash.update(file).update(await readFile(file));
  return hash.digest('hex');
}

function filesOf({ disk }: LabNode): Promise<string[]> {
  return segmentsOf(disk.dataDir, TOPIC_LOG);
}

async function sealedOf({ disk }: LabNode): Promise<string[]> {
  return (await listedSegments(disk.dataDir, TOPIC_LOG)).slice(0, -1).map(({ path }) => path);
}

async function activeOf({ disk }: LabNode): Promise<string> {
  return (await listedSegments(disk.dataDir, TOPIC_LOG)).at(-1)!.path;
}

/** Splits a file into blocks. The last one may be shorter: a small packed file has only one complete block. */
function blocksOf(bytes: Buffer): Buffer[] {
  const count = Math.ceil(bytes.length / BLOCK_BYTES);
  return Array.from({ length: count }, (_, at) => bytes.subarray(at * BLOCK_BYTES, (at + 1) * BLOCK_BYTES));
}

async function patch(file: string, at: number, length: number, change: (bytes: Buffer) => void): Promise<void> {
  const handle = await open(file, 'r+');
  try {
    const bytes = Buffer.alloc(length);
    const { bytesRead } = await handle.read(bytes, 0, length, at);
    const found = bytes.subarray(0, bytesRead);
    change(found);
    await handle.write(found, 0, found.length, at);
  } finally {
    await handle.close();
  }
}

function short(file: string): string {
  return file.slice(file.lastIndexOf('/') + 1);
}
