/** A node accepts no records beyond the limit of what may wait for its disk, as a leader or as a follower. */
import { NODE_INFLIGHT_BYTES_MAX } from '../../../src/protocol/index.ts';
import { entryBytes, type Log } from '../../../storage/index.ts';
import { type Invariant, Violation } from './view.ts';

/** Partitions share the limit with headroom. */
const HEADROOM = 1.25;

export function backlogsAreBounded(bytesMax: number = NODE_INFLIGHT_BYTES_MAX): Invariant {
  /** The logs of each process, which has a disk object of its own. */
  const logsOn = new WeakMap<object, Log[]>();
  return {
    opened(_, { observed: { log } }) {
      logsOn.set(log.home.disk, [...(logsOn.get(log.home.disk) ?? []), log]);
    },
    appended({ id }, { node, observed: { log } }, entries) {
      // The entries of the Raft core are never refused.
      if (entries.every(({ header }) => header.kind !== 'batch')) return;
      const bytes = logsOn.get(log.home.disk)!.reduce((sum, { backlogBytes }) => sum + backlogBytes, 0);
      const wasEmpty = bytes <= entries.reduce((sum, entry) => sum + entryBytes(entry), 0);
      if (wasEmpty || bytes <= HEADROOM * bytesMax) return;
      throw new Violation(`group ${id} on ${node}: ${bytes} bytes wait for the disk, whose limit is ${bytesMax}`);
    },
  };
}
