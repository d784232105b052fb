/**
 * Merges small concurrent appends to one partition into one batch, before they are proposed or forwarded. They then
 * share an entry and a call to the leader. Only batches that this node has encoded are merged, and only without a
 * producer or a condition, so no checksum or sequence of a client is lost.
 *
 * The records of each append stay adjacent and in order of arrival. All appends of a batch share its outcome, unless
 * the refusal may concern only some: then nothing was appended, and each append is sent on its own.
 */

import type { Env, TimerHandle } from '../../base/env.ts';
import { SmallMap } from '../../base/small-map.ts';
import type { AnswerOf } from '../../cluster/index.ts';
import type { Route } from '../../node/index.ts';
import { crc32c } from '../../partition/index.ts';
import { type AnyBatch, HollowBatch } from '../../protocol/hollow-batch.ts';
import { BATCH_OVERHEAD_BYTES, type BatchHeader, LogError, readBatchHeader } from '../../protocol/index.ts';
import { joinBatches, joinedBytes } from '../../protocol/join-batches.ts';
import { isOutdatedCount } from '../../protocol/refusals.ts';
import type { AppendRequest, Caller } from '../api.ts';
import type { Turn } from './append-turns.ts';

/** The size limit of a merged batch. A larger one saves little more, and readers get it whole. */
const MERGED_BYTES_MAX = 64 * 1024;
/** Copying a larger batch costs more than its own entry. */
const MEMBER_BYTES_MAX = 4 * 1024;
/** As in AppendQueue: while so many appends are in flight, the next ones wait for an answer, at most ROUND_MS. */
const BUSY_APPENDS = 16;
const ROUND_MS = 4;

/** An append that has passed the checks of this node. One of its two callbacks is called, once. */
export interface AdmittedAppend<Batch extends AnyBatch = AnyBatch> {
  readonly request: Omit<AppendRequest, 'batch'>;
  readonly route: Route;
  readonly batch: Batch;
  readonly header: BatchHeader;
  readonly caller: Caller;
  readonly turn: Turn | undefined;
  /** The monotonic time from which its time limit runs. */
  readonly admittedMs: number;
  readonly onAnswer: (answer: AnswerOf<'append'>) => void;
  readonly onFailure: (error: unknown) => void;
}

export interface MergedAppendsParts {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly batchBytesMax: number;
  send(append: AdmittedAppend): void;
}

interface Group {
  waiting: AdmittedAppend<Uint8Array>[];
  waitingBytes: number;
  inFlight: number;
  sentMs: number;
  isScheduled: boolean;
  timer: TimerHandle | undefined;
}

export class MergedAppends {
  readonly #parts: MergedAppendsParts;
  /** The partitions with mergeable appends that wait or are in flight, by group id. */
  readonly #groups = new SmallMap<number, Group>();

  constructor(parts: MergedAppendsParts) {
    this.#parts = parts;
  }

  add(append: AdmittedAppend): void {
    const { groupId } = append.route.partition;
    if (!mayMerge(append)) {
      this.flush(groupId);
      this.#parts.send(append);
      return;
    }
    const group = this.#groupOf(groupId);
    const bytes = joinedBytes(append);
    const bytesMax = Math.min(MERGED_BYTES_MAX, this.#parts.batchBytesMax) - BATCH_OVERHEAD_BYTES;
    if (group.waiting.length > 0 && group.waitingBytes + bytes > bytesMax) {
      // A batch that fails at once removes its group.
      this.#send(group);
      this.add(append);
      return;
    }
    group.waitingBytes += bytes;
    if (group.waiting.push(append) === 1) this.#schedule(group);
  }

  /** Sends what waits for this partition, so that an append that is not merged does not pass it. */
  flush(groupId: number): void {
    const group = this.#groups.get(groupId);
    if (group !== undefined) this.#send(group);
  }

  #groupOf(groupId: number): Group {
    let group = this.#groups.get(groupId);
    if (group === undefined) {
      group = { waiting: [], waitingBytes: 0, inFlight: 0, sentMs: 0, isScheduled: false, timer: undefined };
      this.#groups.set(groupId, group);
    }
    return group;
  }

  #schedule(group: Group): void {
    if (group.isScheduled) return;
    const { clock, timers } = this.#parts.env;
    const waitMs = group.inFlight < BUSY_APPENDS ? 0 : group.sentMs + ROUND_MS - clock.monotonicMs();
    if (waitMs > 0) {
      group.timer ??= timers.after(waitMs, () => this.#send(group));
      return;
    }
    group.isScheduled = true;
    timers.soon(() => {
      group.isScheduled = false;
      this.#send(group);
    });
  }

  #send(group: Group): void {
    const { env, send } = this.#parts;
    const members = group.waiting;
    const first = members[0];
    if (first === undefined) return;
    group.timer?.cancel();
    group.timer = undefined;
    group.waiting = [];
    group.waitingBytes = 0;
    group.inFlight += members.length;
    group.sentMs = env.clock.monotonicMs();
    const batch = members.length === 1 ? first.batch : joinBatches(members, crc32c);
    send({
      ...first,
      request: members.reduce(withLowerCount).request,
      batch,
      header: members.length === 1 ? first.header : readBatchHeader(batch),
      onAnswer: ({ baseOffset, appendTimeMs, term }) => {
        let offset = baseOffset!;
        for (const { header, onAnswer } of members) {
          onAnswer({ baseOffset: offset, appendTimeMs, term, isDuplicate: false });
          offset += header.recordCount;
        }
        this.#onEnded(group, members);
      },
      onFailure: (error) => {
        if (members.length > 1 && mayConcernSome(error)) for (const member of members) send(member);
        else for (const { onFailure } of members) onFailure(error);
        this.#onEnded(group, members);
      },
    });
  }

  #onEnded(group: Group, members: readonly AdmittedAppend[]): void {
    group.inFlight -= members.length;
    if (group.waiting.length > 0) this.#schedule(group);
    else if (group.inFlight === 0) this.#groups.delete(members[0]!.route.partition.groupId);
  }
}

function mayMerge(append: AdmittedAppend): append is AdmittedAppend<Uint8Array> {
  const { request, batch, turn } = append;
  if (request.isMergeable !== true || request.producer !== undefined || request.redirect) return false;
  if (batch instanceof HollowBatch) return false;
  const { topic } = append.route;
  // A stream can refuse one append alone.
  return topic.streams !== true && topic.wasSwitched !== true && turn === undefined && batch.length <= MEMBER_BYTES_MAX;
}

/** A batch is refused if the partition count of any member is outdated. */
function withLowerCount<Append extends AdmittedAppend>(a: Append, b: Append): Append {
  return (b.request.placedBy ?? Number.POSITIVE_INFINITY) < (a.request.placedBy ?? Number.POSITIVE_INFINITY) ? b : a;
}

/** The topic has just got streams or partitions, or the leader has a lower size limit than this node. */
function mayConcernSome(error: unknown): boolean {
  if (!LogError.is(error) || error.outcome !== 'none') return false;
  return error.details.records !== undefined || error.code === 'TOO_LARGE' || isOutdatedCount(error);
}
