/**
 * Decides how long entries for a learner wait. The rate limit applies to its backlog only. Bytes by which the log grows
 * meanwhile are free, or a partition that is written faster than the limit could never move.
 */
import type { Log } from '../../../storage/index.ts';
import type { Membership } from '../../raft/index.ts';
import type { Reservation, SnapshotPace } from '../snapshots/snapshot-pace.ts';

/** Up to this many bytes are counted but not delayed: a caught-up learner must not queue behind other backlogs. */
const UNDELAYED_BYTES = 4096;
/** Free bytes are saved up to this amount, which limits the burst after a pause. */
const FREE_BYTES_MAX = 8 * 1024 * 1024;

export class LearnerPace {
  /** The accounts hold only for this membership. For a node that returns, what the log gained meanwhile is backlog. */
  readonly membership: Membership;
  readonly #pace: SnapshotPace;
  readonly #log: Pick<Log, 'unpackedBytes'>;
  /** Maps each learner to the size of the log at the last send, and to the growth that it has not used. */
  readonly #accounts = new Map<string, { readonly logBytes: number; readonly freeBytes: number }>();

  constructor(pace: SnapshotPace, log: Pick<Log, 'unpackedBytes'>, membership: Membership) {
    this.membership = membership;
    this.#pace = pace;
    this.#log = log;
  }

  /** Counts `bytes` for a learner as sent. Undefined: they need not wait. */
  reserve(learner: string, bytes: number): Reservation | undefined {
    const logBytes = this.#log.unpackedBytes;
    const account = this.#accounts.get(learner) ?? { logBytes, freeBytes: 0 };
    const freeBytes = account.freeBytes + Math.max(0, logBytes - account.logBytes);
    this.#accounts.set(learner, { logBytes, freeBytes: Math.min(FREE_BYTES_MAX, Math.max(0, freeBytes - bytes)) });
    const backlogBytes = bytes - freeBytes;
    if (backlogBytes <= 0) return undefined;
    const reservation = this.#pace.reserve(backlogBytes);
    return backlogBytes <= UNDELAYED_BYTES ? undefined : reservation;
  }
}
