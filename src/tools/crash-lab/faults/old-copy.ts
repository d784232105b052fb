/**
 * Replaces the data directory of a node by an older copy, as after restoring a disk backup. The node has lost entries
 * that it had acknowledged. The leader must detect that, and the node must not vote until it has rejoined.
 */
import { cp, rename, rm } from 'node:fs/promises';
import { basename } from 'node:path';
import { TOPIC_LOG, writtenBytes } from '../files.ts';
import type { Fault } from './fault.ts';

/** The copy lacks at least this many records. */
const ACKS_SINCE = 400;

export const OLD_COPIES: readonly Fault[] = [
  {
    name: 'old copy of a follower put back',
    group: 'old copy',
    needsImages: false,
    events: 1,
    run: async (lab) => {
      const { node, disk } = await lab.pick('follower');
      const copy = `${disk.dataDir}.copy`;
      await node.kill();
      // The socket of the lock cannot be copied.
      const isLock = (path: string): boolean => /^(held\.)?lock\b/.test(basename(path));
      await cp(disk.dataDir, copy, { recursive: true, filter: (from) => !isLock(from) });
      node.start();
      await node.ready();
      await lab.moreOnAllNodes(ACKS_SINCE);
      await node.kill();
      const [now, then] = [await writtenBytes(disk.dataDir, TOPIC_LOG), await writtenBytes(copy, TOPIC_LOG)];
      await rm(disk.dataDir, { recursive: true });
      await rename(copy, disk.dataDir);
      return { tookEffect: then < now, detail: `${node.id} lost ${now - then} bytes of its log` };
    },
  },
];
