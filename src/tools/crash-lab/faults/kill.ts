/** Kills nodes with SIGKILL: one, all, repeatedly during recovery, and during operations such as compaction. */
import { watch } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../eventually.ts';
import { KEYS_LOG, unlistedSegments } from '../files.ts';
import { type Lab, type LabNode, type Leadership, TOPIC } from '../lab.ts';
import type { Evidence, Fault } from './fault.ts';

const LOOPS = 6;
/** A checkpoint of the journal begins at least every 30 s. */
const MOMENT_WITHIN_MS = 45_000;
/** An interrupted compaction is retried after a minute. */
const COMPACTING_WITHIN_MS = 120_000;
const RECHECK_MS = 50;

export const KILLS: readonly Fault[] = [
  {
    name: 'SIGKILL of the leader',
    group: 'kill',
    needsImages: false,
    events: 1,
    run: async (lab) => killLeader(lab),
  },
  {
    name: 'SIGKILL of a follower',
    group: 'kill',
    needsImages: false,
    events: 1,
    run: async (lab) => {
      const victim = await lab.pick('follower');
      await victim.node.kill();
      await lab.moreAcks(200);
      return { tookEffect: true, detail: `${victim.node.id} was down for 200 acknowledgements and more` };
    },
  },
  {
    name: 'SIGKILL of all nodes at once',
    group: 'kill',
    needsImages: false,
    events: 3,
    run: async (lab) => {
      const acked = lab.load.acked;
      await Promise.all(lab.nodes.map(({ node }) => node.kill()));
      return { tookEffect: lab.nodes.every(({ node }) => !node.isRunning), detail: `after ${acked} acknowledgements` };
    },
  },
  {
    name: 'SIGKILL again and again while a node recovers',
    group: 'kill',
    needsImages: false,
    events: LOOPS,
    run: async (lab) => {
      const { node } = await lab.pick(lab.random.chance(0.5) ? 'leader' : 'follower');
      for (let loop = 0; loop < LOOPS; loop++) {
        await node.kill();
        node.start();
        await delay(50 + lab.random.below(450));
      }
      await node.kill();
      return { tookEffect: true, detail: `${node.id}, ${LOOPS} times within 50 to 500 ms of its start` };
    },
  },
  {
    name: 'SIGKILL while a log is compacted',
    group: 'kill',
    needsImages: false,
    events: 1,
    run: async (lab) => {
      await lab.keys();
      const victim = await lab.pick(lab.random.chance(0.5) ? 'leader' : 'follower');
      return killInCompaction(victim);
    },
  },
  atMoment('while it rolls a segment', /\.segment$/),
  { ...atMoment('while it packs a segment', /\.segment\.new$/), needsPacking: true },
  atMoment('while it writes a snapshot', /snapshot/),
  atMoment('during a checkpoint of the journal', /^journal-/),
  {
    name: 'SIGKILL while leadership is transferred',
    group: 'kill',
    needsImages: false,
    events: 1,
    run: async (lab) => {
      const { leader, term } = await lab.leadership();
      const to = lab.random.pick(lab.others(leader));
      const victim = lab.random.chance(0.5) ? leader : to;
      const body = JSON.stringify({ to: to.node.id });
      const url = `http://${leader.node.address}/v1/topics/${TOPIC}/partitions/0/transfer`;
      const headers = { 'content-type': 'application/json' };
      // There may be no response, because this node may be the one that is killed.
      const request = fetch(url, { method: 'POST', headers, body }).catch(() => undefined);
      await delay(lab.random.below(15));
      await victim.node.kill();
      const next = await lab.leadership(victim);
      await request;
      return {
        tookEffect: victim !== leader || next.term > term,
        detail: `${leader.node.id} to ${to.node.id}, killed ${victim.node.id}; term ${term} to ${next.term}`,
      };
    },
  },
];

/** Kills the node while it writes a compacted segment. */
async function killInCompaction({ node, disk }: LabNode): Promise<Evidence> {
  const incomplete = (): Promise<string[]> => unlistedSegments(disk.dataDir, KEYS_LOG);
  const file = await eventually(
    async () => {
      const seen = await incomplete();
      if (seen.length === 0) return undefined;
      // A new active segment is missing from the manifest too, but only for a moment.
      await delay(RECHECK_MS);
      // The node is suspended, because a busy machine needs longer to list the files than to compact a segment.
      node.pause();
      let unfinished: string | undefined;
      try {
        unfinished = (await incomplete()).find((path) => seen.includes(path));
      } finally {
        if (unfinished === undefined) node.resume();
      }
      return unfinished;
    },
    { what: `a compaction on ${node.id}`, timeoutMs: COMPACTING_WITHIN_MS, pollMs: RECHECK_MS },
  );
  await node.kill();
  return { tookEffect: (await incomplete()).includes(file), detail: `${node.id} while it wrote ${file}` };
}

async function killLeader(lab: Lab): Promise<Evidence> {
  const before = await lab.leadership();
  await before.leader.node.kill();
  return leaderChange(lab, before);
}

/** Waits for a new leader after a fault of the old one. */
export async function leaderChange(lab: Lab, { leader, term }: Leadership): Promise<Evidence> {
  const after = await lab.leadership(leader);
  await lab.moreAcks(50);
  const detail = `${leader.node.id} in term ${term}, then ${after.leader.node.id} in term ${after.term}`;
  return { tookEffect: after.term > term, detail };
}

/** Kills a node when a matching file is created, renamed or deleted. */
function atMoment(when: string, file: RegExp): Fault {
  return {
    name: `SIGKILL of a node ${when}`,
    group: 'kill',
    needsImages: false,
    events: 1,
    run: async (lab) => {
      const victim = await lab.pick(lab.random.chance(0.5) ? 'leader' : 'follower');
      const seen = await firstChange(victim, file);
      await victim.node.kill();
      return { tookEffect: seen !== undefined, detail: `${victim.node.id} at a change of ${seen ?? 'nothing'}` };
    },
  };
}

async function firstChange({ disk }: LabNode, file: RegExp): Promise<string | undefined> {
  const watcher = watch(disk.dataDir, { recursive: true });
  try {
    return await new Promise<string | undefined>((resolve) => {
      const late = setTimeout(() => resolve(undefined), MOMENT_WITHIN_MS);
      // 'rename' events are for created, renamed and deleted files; writes cause 'change' events.
      watcher.on('change', (kind, name) => {
        if (kind !== 'rename' || !file.test(String(name))) return;
        clearTimeout(late);
        resolve(String(name));
      });
    });
  } finally {
    watcher.close();
  }
}
