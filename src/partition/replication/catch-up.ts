/**
 * Whether a replica has caught up since it was opened. Its target is the commit index in the first append or snapshot
 * of a leader; a heartbeat tells only how much the replica has acknowledged. The target never moves, so a replica
 * reaches it however fast the log grows, and whichever node leads.
 */
import type { Log } from '../../../storage/index.ts';
import type { Clock } from '../../base/env.ts';
import type { LogIndex, Message, Raft } from '../../raft/index.ts';

export class CatchUp {
  readonly #raft: Raft;
  readonly #log: Pick<Log, 'flushed'>;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #target: LogIndex | undefined;
  #isDone = false;
  #progressAtMs: number | undefined;
  /** How far the replica was at its last progress. */
  #commit: LogIndex | undefined;
  #snapshotBytes = 0;

  constructor(raft: Raft, log: Pick<Log, 'flushed'>, clock: Pick<Clock, 'monotonicMs'>) {
    this.#raft = raft;
    this.#log = log;
    this.#clock = clock;
  }

  get isDone(): boolean {
    const { role, commit } = this.#raft;
    this.#isDone ||= role === 'leader' || Math.min(commit, this.#log.flushed.index) >= (this.#target ?? Infinity);
    return this.#isDone;
  }

  /** When the replica first heard from a leader, or last made progress. Undefined before that. */
  get progressAtMs(): number | undefined {
    return this.#progressAtMs;
  }

  /** To be called after a message was stepped into the core. */
  onReceived(message: Message): void {
    if (this.isDone) return;
    const { leader, term, commit } = this.#raft;
    if (message.from !== leader || message.term !== term) return;
    if (message.kind === 'append' || message.kind === 'snapshot') this.#target ??= message.commit;
    if (this.isDone || commit === this.#commit) return;
    this.#commit = commit;
    this.#progressAtMs = this.#clock.monotonicMs();
  }

  /** A snapshot that arrives in chunks is progress too. One that fails and begins again is not. */
  onSnapshotBytes(bytes: number): void {
    if (bytes <= this.#snapshotBytes) return;
    this.#snapshotBytes = bytes;
    this.#progressAtMs = this.#clock.monotonicMs();
  }
}
