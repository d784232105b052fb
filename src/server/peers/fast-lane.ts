/**
 * Lets small appends pass a bulk load on their way to a peer. Megabytes of entries can wait in the buffers of the bulk
 * connection, mostly in the kernels, where nothing can overtake them. So while that connection carries large messages,
 * the groups that send only small ones use the control connection.
 *
 * When a group changes connections, a message can overtake the previous one. Raft treats that like a loss, which costs
 * a round trip, and sends the overtaken entries again. To keep this rare, each decision lasts for at least one period,
 * and the link ends a period only when the large messages of the previous one have arrived.
 */
import type { Lane } from '../../partition/index.ts';

/** A message of this size indicates a bulk load. */
const LOAD_BYTES = 256 * 1024;
/** The largest message that may use the control connection. */
const SMALL_BYTES_MAX = 16 * 1024;
/** Above this backlog, entries would delay the heartbeats on the control connection. */
const CONTROL_BACKLOG_BYTES_MAX = 64 * 1024;

interface Period {
  hasLoad: boolean;
  /** The groups that must stay on the bulk connection. */
  readonly bulkGroups: Set<number>;
}

export class FastLane {
  #current: Period = newPeriod();
  #previous: Period = newPeriod();

  /** The connection for a forwarded append, or for a message that its group has assigned to the bulk lane. */
  laneFor(groupId: number, bytes: number, controlBacklogBytes: number): Lane {
    const current = this.#current;
    const previous = this.#previous;
    if (bytes >= LOAD_BYTES) current.hasLoad = true;
    if (bytes > SMALL_BYTES_MAX || controlBacklogBytes > CONTROL_BACKLOG_BYTES_MAX) current.bulkGroups.add(groupId);
    if (!current.hasLoad && !previous.hasLoad) return 'bulk';
    return current.bulkGroups.has(groupId) || previous.bulkGroups.has(groupId) ? 'bulk' : 'control';
  }

  /** Whether a group has had to stay on the bulk connection in this period. */
  get hasBulkGroups(): boolean {
    return this.#current.bulkGroups.size > 0;
  }

  /** Called at most once a second. */
  nextPeriod(): void {
    this.#previous = this.#current;
    this.#current = newPeriod();
  }
}

function newPeriod(): Period {
  return { hasLoad: false, bulkGroups: new Set() };
}
