/**
 * Group commit for queue commands. While two entries are in flight, further commands wait and then share the next
 * entry, so that with many workers the cluster replicates and flushes much less often. A single worker never waits.
 * With only one entry in flight, the workers and the leader would take turns idling.
 */
import type { Timers } from '../../../base/env.ts';
import type { TopicLog } from '../../../node/index.ts';

const ENTRIES_MAX = 2;

/** The commands of one event-loop tick, which the partition combines into one entry. */
interface Entry {
  commands: number;
}

export function batchingLog(log: TopicLog, timers: Pick<Timers, 'soon'>): TopicLog {
  let waiting: (() => void)[] = [];
  let inFlight = 0;
  let open: Entry | undefined;
  /** Whether commands join a round that is sent anyway, so that waiting would save nothing. */
  let isJoining = false;
  const begin = (): Entry => {
    const entry = { commands: 0 };
    open = entry;
    inFlight += 1;
    timers.soon(() => {
      open = undefined;
    });
    return entry;
  };
  return {
    reads: log.reads,
    isLeading: () => log.isLeading(),
    watchRounds: (watcher) =>
      log.watchRounds((records) => {
        // Commands must not overtake those that wait.
        if (waiting.length > 0) return;
        isJoining = true;
        watcher(records);
        isJoining = false;
      }),
    async propose(command) {
      if (isJoining) return await log.propose(command);
      while (open === undefined && inFlight >= ENTRIES_MAX) {
        await new Promise<void>((resolve) => waiting.push(resolve));
      }
      const entry = open ?? begin();
      entry.commands += 1;
      try {
        return await log.propose(command);
      } finally {
        entry.commands -= 1;
        if (entry.commands === 0) {
          inFlight -= 1;
          const next = waiting;
          waiting = [];
          for (const resume of next) resume();
        }
      }
    },
  };
}
