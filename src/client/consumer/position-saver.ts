/**
 * Saves the positions of a consumer: all partitions in one request, periodically and on demand. While the group has no
 * leader nothing is saved, and the next save includes all positions.
 *
 * Moving a position back is a compare-and-set, so that a delayed request cannot do it. Only the owner of a partition
 * moves its position, so a failed comparison reveals a save whose answer was lost. The move is then repeated.
 *
 * An application that saves by hand knows only the records that it gets. So two positions are saved for it, neither of
 * which passes such a record: the start of a partition without a position, because 'latest' moves on, and the end of
 * the markers that follow a saved position, because the lag would never reach zero.
 */
import type { TimerHandle } from '../../base/env.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import { LogError, type PositionUpdate } from '../../protocol/index.ts';
import { asLogError } from '../connection/requests.ts';
import type { GroupMember } from './group-member.ts';
import type { SubscriptionHost } from './topic-subscription.ts';

/** A partition whose position can be saved. */
export interface Savable {
  readonly partition: number;
  readonly grant: number;
  /** All records before this offset are handled. Undefined if that is not known yet. */
  readonly handled: number | undefined;
  /** The Raft term of the record before `handled`, if it is known. */
  readonly term: number | undefined;
  /** The offset at which reading began, or to which the last seek moved. Undefined if that is not known yet. */
  readonly start: number | undefined;
  /** `handled`, if it is after the saved position and only markers lie in between. */
  readonly pastHidden: number | undefined;
  /** The position that the cluster has saved, if any. */
  saved: number | undefined;
  /** The highest position that the cluster may have. */
  readonly savedMax: number;
  /** Whether a seek is not saved yet, so that the next save may move the position back. */
  readonly isRewound: boolean;
  readonly moves: Moves;
}

/** What has moved a position under one grant. It outlasts an expired session, and so does a save in flight. */
export interface Moves {
  seeks: number;
  /** How many of the seeks preceded the choice of the saved position. */
  savedSeeks: number;
  /** The highest position that was sent. */
  sentMax: number;
  /** A save has failed or the session has expired. From then on, the cluster's position may differ from `saved`. */
  isInDoubt: boolean;
}

/** A position, with the grant and the number of seeks at the time of its choice. */
interface Choice {
  readonly next: number;
  readonly grant: number;
  readonly seeks: number;
}

/** The positions that the application has passed to save(), by partition. */
type Chosen = ReadonlyMap<number, Choice>;

interface Row {
  readonly of: Savable;
  readonly update: PositionUpdate;
  readonly seeks: number;
}

export interface PositionSaverParts {
  readonly host: SubscriptionHost;
  readonly member: GroupMember;
  readonly group: string;
  readonly topic: string;
  /** The interval between saves, or false to save only on demand. */
  readonly saveMs: number | false;
  /** The note of every position. */
  readonly note: string | undefined;
  partitions(): readonly Savable[];
  /** Called when the partition belongs to another consumer. */
  onFenced(partition: number): void;
  /** Called when saving has failed permanently. */
  onFailure(error: LogError): void;
}

/** How often a consumer that saves by hand checks for the positions that are saved for it. */
const IMPLIED_MS = 1_000;

export class PositionSaver {
  readonly #parts: PositionSaverParts;
  /** Saves run one at a time, so that none overtakes another. */
  readonly #saves = new SerialQueue();
  #timer: TimerHandle | undefined;
  /** The monotonic time since which saves have been failing. */
  #failingSinceMs: number | undefined;
  /** Whether this consumer or another one has saved. A group that never saves gets no positions. */
  #hasGroupSaved = false;
  #isStopped = false;
  #isAwaited = false;
  /** Whether the save of hurry() has yet to begin. */
  #isHurried = false;

  constructor(parts: PositionSaverParts) {
    this.#parts = parts;
    this.#saveLater();
  }

  get awaitsSave(): boolean {
    return this.#parts.saveMs === false && !this.#hasGroupSaved;
  }

  onGroupSaved(): void {
    this.#hasGroupSaved = true;
  }

  /** @param isAwaited Whether callers of whenHandled() wait for the positions of the group. */
  onAwaited(isAwaited: boolean): void {
    this.#isAwaited = isAwaited && this.#parts.saveMs !== false;
    this.onHandled();
  }

  /** Saves at once if callers wait. The records that are handled during a save share the next one. */
  onHandled(): void {
    if (this.#isAwaited) this.hurry();
  }

  /** Saves without waiting for the interval. */
  hurry(): void {
    if (this.#isHurried || this.#isStopped) return;
    this.#isHurried = true;
    const save = async (): Promise<void> => {
      this.#isHurried = false;
      if (!this.#isStopped) await this.#save(undefined);
    };
    // The caller may still move the position in this tick.
    queueMicrotask(() => this.#saves.run(save).catch((error: LogError) => this.report(error)));
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /**
   * Saves positions for the application.
   * @param offsets The next offsets by partition. The default is the positions of the handled records.
   * @throws LogError CONSUMER_FENCED when a partition belongs to another consumer; the others are saved.
   */
  save(offsets?: ReadonlyMap<number, number>): Promise<void> {
    const chosen = offsets && this.#choose(offsets);
    this.onGroupSaved();
    return this.#saves.run(() => this.#save(chosen));
  }

  /** Saves what is saved automatically. @throws as save() */
  flush(): Promise<void> {
    return this.#saves.run(() => this.#save(this.#parts.saveMs === false ? new Map() : undefined));
  }

  /** Like flush(), but it reports a failure instead of rejecting. */
  flushOrReport(): Promise<void> {
    return this.flush().catch((error: LogError) => this.report(error));
  }

  /** @throws LogError CONSUMER_FENCED */
  #choose(offsets: ReadonlyMap<number, number>): Chosen {
    const owned = this.#owned();
    return new Map(
      [...offsets].map(([partition, next]) => {
        const of = owned.get(partition);
        if (of === undefined) throw this.#notOwned(partition);
        return [partition, { next, grant: of.grant, seeks: of.moves.seeks }];
      }),
    );
  }

  #owned(): ReadonlyMap<number, Savable> {
    return new Map(this.#parts.partitions().map((of) => [of.partition, of]));
  }

  /** The error for a partition that was lost after its position was chosen, even if it has returned. */
  #lossOf(chosen: Chosen): LogError | undefined {
    const owned = this.#owned();
    const lost = [...chosen].find(([partition, { grant }]) => owned.get(partition)?.grant !== grant);
    return lost && this.#notOwned(lost[0]);
  }

  #notOwned(partition: number): LogError {
    const { topic } = this.#parts;
    const what = `Partition ${partition} of topic "${topic}" does not belong to this consumer.`;
    return new LogError('CONSUMER_FENCED', what, { details: { topic, partition } });
  }

  async #save(chosen: Chosen | undefined): Promise<void> {
    let fenced: LogError | undefined;
    for (;;) {
      fenced ??= chosen && this.#lossOf(chosen);
      const rows = this.#rows(chosen);
      if (rows.length === 0) break;
      try {
        await this.#send(rows);
        break;
      } catch (caught) {
        for (const { of } of rows) of.moves.isInDoubt = true;
        const error = asLogError(caught);
        const refused = rows.find(({ of }) => of.partition === error.details.partition)?.of;
        if (refused !== undefined && error.code === 'POSITION_MOVED') {
          refused.saved = error.details.offset;
          continue;
        }
        if (refused === undefined || error.code !== 'CONSUMER_FENCED') throw error;
        if (chosen?.has(refused.partition) !== false) fenced = error;
        this.#parts.onFenced(refused.partition);
      }
    }
    this.#failingSinceMs = undefined;
    if (fenced !== undefined) throw fenced;
  }

  async #send(rows: readonly Row[]): Promise<void> {
    for (const { of, update } of rows) of.moves.sentMax = Math.max(of.moves.sentMax, update.next);
    await this.#parts.member.save(rows.map(({ update }) => update));
    for (const { of, update, seeks } of rows) {
      of.saved = update.next;
      of.moves.savedSeeks = seeks;
    }
  }

  #rows(chosen: Chosen | undefined): Row[] {
    return this.#parts.partitions().flatMap((of) => {
      const { partition, grant, handled, saved, moves } = of;
      const choice = chosen?.get(partition);
      if (choice !== undefined && choice.grant !== grant) return [];
      const next = chosen === undefined ? handled : (choice?.next ?? this.#impliedBy(of));
      // After a move back, a delayed request may have restored a higher position.
      if (next === undefined || (next === saved && next === of.savedMax && !moves.isInDoubt)) return [];
      const mayMoveBack = of.isRewound || choice !== undefined;
      // A record that was delivered again is handled again.
      if (next <= (saved ?? -1) && !mayMoveBack) return [];
      const isBack = mayMoveBack && next < of.savedMax;
      const { topic, note } = this.#parts;
      const term = next === handled ? of.term : undefined;
      const update = { topic, partition, next, term, note, grant, ...(isBack && { ifWas: saved ?? null }) };
      return [{ of, update, seeks: (choice ?? moves).seeks }];
    });
  }

  #impliedBy(of: Savable): number | undefined {
    if (of.saved !== undefined) return of.pastHidden;
    return this.#hasGroupSaved ? of.start : undefined;
  }

  #saveLater(): void {
    const { host, saveMs } = this.#parts;
    if (this.#isStopped) return;
    this.#timer = host.platform.timers.after(saveMs === false ? IMPLIED_MS : saveMs, () => {
      void this.flushOrReport().finally(() => this.#saveLater());
    });
  }

  /** Reports a failure that no caller receives. */
  report(error: LogError): void {
    const { host, group, topic, onFailure } = this.#parts;
    if (this.#isStopped || error.code === 'CONSUMER_FENCED') return;
    if (!error.retriable) {
      onFailure(error);
      return;
    }
    const nowMs = host.platform.clock.monotonicMs();
    this.#failingSinceMs ??= nowMs;
    host.hub.emit({ kind: 'unsaved', group, topic, waitedMs: nowMs - this.#failingSinceMs, error });
  }
}
