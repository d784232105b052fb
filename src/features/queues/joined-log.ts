/**
 * Commands that arrive while two entries are on their way to a majority wait, and then share the next one. With many
 * workers an entry has the commands of many requests, and the cluster replicates and flushes that much less often. A
 * single worker never waits. With one entry at a time, workers and leader would wait for each other in turn.
 */
import type { Timers } from '../../base/env.ts';
import type { TopicLog } from '../../node/index.ts';

const ENTRIES_MAX = 2;

/** The commands of one turn of the event loop, which the partition joins. */
interface Entry {
  commands: number;
}

export function joinedLog(log: TopicLog, timers: Pick<Timers, 'soon'>): TopicLog {
  let waiting: (() => void)[] = [];
  let underWay = 0;
  let open: Entry | undefined;
  const begin = (): Entry => {
    const entry = { commands: 0 };
    open = entry;
    underWay += 1;
    timers.soon(() => {
      open = undefined;
    });
    return entry;
  };
  return {
    reads: log.reads,
    isLeading: () => log.isLeading(),
    async propose(command) {
      while (open === undefined && underWay >= ENTRIES_MAX) {
        await new Promise<void>((resolve) => waiting.push(resolve));
      }
      const entry = open ?? begin();
      entry.commands += 1;
      try {
        return await log.propose(command);
      } finally {
        entry.commands -= 1;
        if (entry.commands === 0) {
          underWay -= 1;
          const next = waiting;
          waiting = [];
          for (const goOn of next) goOn();
        }
      }
    },
  };
}
