/**
 * Before a topic gets streams: whether all its records lie where their streams will be. Others would be in no stream,
 * such as those that are older than some of the partitions, or whose producer chose a partition by itself.
 *
 * The leader of each partition looks at its records in pieces, and from the first one on no replica takes such a record
 * any more: another one may lead before the topic is switched. A topic may have more records than one request has time
 * for: the next one goes on there.
 *
 * An entry in the log announces the check to every later leader. Below feature level 10 there is only a notice to the
 * replicas that are up: one that is down in the last round may start and lead before it knows the switched topic. Once
 * the log says that the topic has streams, the leader needs neither (partition.ts).
 */

import type { Clock, Env } from '../../base/env.ts';
import { unreadable } from '../../broker/stored-records.ts';
import type { Topics } from '../../broker/topics.ts';
import { ask, type Peers } from '../../cluster/index.ts';
import { type Host, type ReadLevels, waitApplied } from '../../node/index.ts';
import { KEY_CHECK_MS, misplacedIn, type Partition } from '../../partition/index.ts';
import { LogError, readBatchHeader } from '../../protocol/index.ts';

/** What a leader found in one piece of its log. */
export interface CheckedKeys {
  /** Where the next piece begins. */
  readonly next: number;
  readonly isAll: boolean;
  /** Behind the last record in the wrong partition. 0: there is none. */
  readonly wrongBefore: number;
}

export interface KeyCheckParts {
  readonly nodeId: string;
  readonly env: Env;
  readonly peers: Pick<Peers, 'call' | 'list'>;
  readonly host: Host;
  readonly levels: ReadLevels;
  readonly topics: Pick<Topics, 'tryRaiseLevel'>;
}

const PIECE_BYTES = 4 * 1024 * 1024;
/** The feature level of the entry that announces a check. */
const ANNOUNCEMENT_LEVEL = 10;
/** The last round over all partitions takes at most as long: then every replica still expects streams behind it. */
const LAST_ROUND_MS: number = KEY_CHECK_MS / 4;
const NOTICE_MS = 2_000;
const COMMIT_MS = 5_000;

/** At the leader of a partition. */
export async function checkKeys(parts: KeyCheckParts, partition: Partition, from: number): Promise<CheckedKeys> {
  const { host, levels, env } = parts;
  const { groupId } = partition;
  const place = host.catalog.streamPlaceOf(groupId, true);
  if (place === undefined) throw new LogError('NOT_LEADER');
  partition.expectStreams();
  if (await parts.topics.tryRaiseLevel(ANNOUNCEMENT_LEVEL)) {
    const { kind } = await partition.announceKeyCheck();
    if (kind !== 'appended') throw new LogError(kind === 'full' ? 'STORAGE_FULL' : 'NOT_LEADER');
  }
  await notifyReplicas(parts, groupId);
  // Whoever leads after this one was notified, or is down.
  await levels.readIndexHere({ groupId, mayLease: false });
  // Records that were taken before may be committed later.
  const { lastIndex } = partition.status;
  await waitApplied(env.timers, partition, lastIndex, COMMIT_MS);
  if (partition.reads.appliedIndex < lastIndex) throw new LogError('NOT_LEADER');
  const { reads } = partition;
  let wrongBefore = 0;
  const first = Math.max(from, reads.earliest);
  const outcome = await reads.read(first, PIECE_BYTES);
  if (outcome.kind === 'at-tail') return { next: first, isAll: true, wrongBefore };
  if (outcome.kind === 'trimmed') return { next: first, isAll: false, wrongBefore };
  if (outcome.kind !== 'batches') throw unreadable(first, outcome.kind);
  for (const batch of outcome.batches) {
    const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
    if (misplacedIn(batch, place) !== undefined) wrongBefore = baseOffset + lastOffsetDelta + 1;
  }
  return { next: outcome.nextOffset, isAll: outcome.nextOffset >= reads.tail, wrongBefore };
}

async function notifyReplicas({ nodeId, peers, host }: KeyCheckParts, groupId: number): Promise<void> {
  const replicas = host.catalog.holdersOf(groupId) ?? [];
  const others = peers.list.filter(({ id, isUp }) => isUp && id !== nodeId && replicas.includes(id));
  const call = { groupId, isExpected: true };
  const notify = ({ id }: { readonly id: string }): Promise<unknown> =>
    ask(peers, id, 'streams', call, { timeoutMs: NOTICE_MS }).catch((cause: unknown) => {
      if (!LogError.is(cause)) throw cause;
      // 0.2.0 does not know this call, and takes such records anywhere.
      if (cause.code === 'NOT_LEADER') return;
      const what = `Node ${id} has not confirmed yet that the topic gets streams (${cause.message}).`;
      throw new LogError('NOT_YET', what, { cause });
    });
  await Promise.all(others.map(notify));
}

interface Progress {
  next: number;
  wrongBefore: number;
}

/** The check of one topic, on the node that was asked to switch it. */
export class KeyCheck {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #ask: (partition: number, from: number) => Promise<CheckedKeys>;
  readonly #progress: readonly Progress[];
  #work: Promise<void> | undefined;

  constructor(
    clock: Pick<Clock, 'monotonicMs'>,
    partitions: number,
    ask: (partition: number, from: number) => Promise<CheckedKeys>,
  ) {
    this.#clock = clock;
    this.#ask = ask;
    this.#progress = Array.from({ length: partitions }, () => ({ next: 0, wrongBefore: 0 }));
  }

  /** Looks at what came since the last time. Goes on when nobody waits for it any more. */
  run(): Promise<void> {
    this.#work ??= this.#rounds().finally(() => {
      this.#work = undefined;
    });
    return this.#work;
  }

  async #rounds(): Promise<void> {
    let begunMs: number;
    do {
      begunMs = this.#clock.monotonicMs();
      await Promise.all(this.#progress.map((one, partition) => this.#follow(partition, one)));
    } while (this.#clock.monotonicMs() - begunMs > LAST_ROUND_MS);
  }

  async #follow(partition: number, progress: Progress): Promise<void> {
    for (let isAll = false; !isAll; ) {
      const found = await this.#ask(partition, progress.next);
      progress.next = found.next;
      progress.wrongBefore = Math.max(progress.wrongBefore, found.wrongBefore);
      isAll = found.isAll;
    }
  }

  /** Partitions with records that would be in no stream, and the offsets behind these. */
  get wrong(): readonly { readonly partition: number; readonly before: number }[] {
    return this.#progress.flatMap(({ wrongBefore: before }, partition) =>
      before === 0 ? [] : [{ partition, before }],
    );
  }
}
