/** The requests and results of appends and reads. */

import type { StreamView, WantedVersion } from '../partition/index.ts';
import type { PartlyKnown, ProducerTuple, ReadLevel, StartAt, TopicRef, WantedLevel } from '../protocol/index.ts';

/** When a record is to be appended. */
export interface When {
  /** The delay, counted from now. */
  readonly delayMs: number;
  /** The due time in ms since the epoch. It overrides the delay. */
  readonly atMs?: number | undefined;
  /** `key`: the keys chose the partition, and choose again when the records are due. `explicit`: the caller did. */
  readonly routing?: string | undefined;
}

/** The client at the other end of a connection. */
export interface Identity {
  /** 'anonymous' without a token. */
  readonly name: string;
  /** host:port, or a node's id. Empty: this process. */
  readonly address: string;
  /** 'node': another node forwards what a client of its own asked for. */
  readonly protocol: 'websocket' | 'http' | 'in-process' | 'node';
  /** The connection has TLS. The client then receives such URLs of other nodes. */
  readonly isTls?: boolean;
}

/** One per connection. */
export interface Caller extends Identity {
  /** Bytes of appends without an answer. Changed by admission only. */
  inflightBytes: number;
}

export interface AppendRequest {
  readonly topic: TopicRef;
  readonly partition: number;
  /** Exactly one record batch, not checked yet. The broker owns it and sets base offset and leader epoch in it. */
  readonly batch: Uint8Array;
  readonly producer: ProducerTuple | undefined;
  /** An overloaded node refuses it before others. */
  readonly isLowPriority?: boolean;
  /** Makes an append to one stream conditional on the version of that stream. */
  readonly ifVersion?: WantedVersion | undefined;
  /** The stream of all records, if the producer's sequence counts the requests to that stream. */
  readonly sequencedStream?: string;
  /** The node made the headers of the records, not the caller: they may mean something to it. */
  readonly isOwn?: boolean;
  /** The records keep their partition, also if their streams lie in another one: they are in none then. */
  readonly isAnywhere?: boolean | undefined;
  /**
   * Appends no record. A batch that the partition has is acknowledged as a duplicate; otherwise the producer's epoch is
   * fenced, so that the batch can never arrive (delivery.ts). Needs feature level 10.
   */
  readonly isFence?: boolean | undefined;
  /** The epoch of the mirror that copies the batch, which keeps its offset. Only that mirror may append. */
  readonly mirrorEpoch?: number | undefined;
  /** Delays the batch. Its producer's sequence then counts batches, not records. */
  readonly later?: When | undefined;
  /** True: when this node does not lead, fail with NOT_LEADER instead of forwarding. */
  readonly redirect: boolean;
  /** Clamped to APPEND_TIMEOUT_MS; TIMEOUT ('unknown') after that. */
  readonly timeoutMs?: number | undefined;
}

export interface AppendResult {
  readonly topicId: number;
  readonly topic: string;
  readonly partition: number;
  /** The offset of the first record. Undefined if it is no longer known, or the records are not contiguous. */
  readonly baseOffset: number | undefined;
  readonly recordCount: number;
  readonly appendTimeMs: number;
  readonly term: number;
  /** All of it was in the log already. */
  readonly isDuplicate: boolean;
  /** Only a part of it was. */
  readonly partly?: PartlyKnown | undefined;
  /** When delayed records will be appended, in ms since the epoch. Their offset is the one at which they wait. */
  readonly dueMs?: number | undefined;
  /** The sequence number that the producer uses next, if the batch was a duplicate. */
  readonly nextSequence?: number | undefined;
}

/** The consistency of a read: its level, and the node with its applied offset and term. */
export interface ReadStamp {
  /** The actual level: a 'lease' read that needed a read-index round reports 'linearizable'. */
  readonly level: ReadLevel;
  readonly node: string;
  /** Records below it are applied on that node: its high watermark. */
  readonly appliedOffset: number;
  readonly term: number;
}

export interface ReadRequest extends WantedLevel, StreamView {
  readonly topic: TopicRef;
  readonly partition: number;
  readonly start: StartAt;
  /** The name of a stream: only its records. */
  readonly stream?: string | undefined;
  /** At least one whole batch is returned when there is one, whatever this says. */
  readonly bytesMax: number;
  /** No more records than these are returned, and count for the quota. Absent: whole batches. */
  readonly recordsMax?: number | undefined;
  /** How long to wait at the tail before returning an empty result. Clamped to WAIT_MS_MAX. */
  readonly waitMs: number;
  readonly signal?: AbortSignal | undefined;
}

export interface ReadResult extends ReadStamp {
  readonly topicId: number;
  /** Whole batches as stored, in order; the first may begin below fromOffset. Frozen. */
  readonly batches: readonly Uint8Array[];
  /** When each of them was appended, in ms since the epoch. Absent: a node of the first version answered. */
  readonly appendTimes?: readonly number[] | undefined;
  readonly fromOffset: number;
  /**
   * Where to continue: after the last record and any gap that compaction left there; fromOffset at the tail.
   */
  readonly nextOffset: number;
  /** Records from fromOffset to nextOffset may be missing: compaction took them out. */
  readonly compacted: boolean;
  readonly earliest: number;
  readonly tail: number;
}

/** The level is that of the beginning: what follows is what this replica knows to be committed, in order. */
export interface SubscribeRequest extends WantedLevel {
  readonly topic: TopicRef;
  readonly partition: number;
  readonly start: StartAt;
  /** The name of a stream: only its records. */
  readonly stream?: string | undefined;
}

/** A reader that stays. Pull-driven: nothing is read and nothing buffered until next() is called. */
export interface Reader {
  readonly topicId: number;
  /** The offset the next batch will begin at (or contain). */
  readonly position: number;
  readonly earliest: number;
  readonly tail: number;
  /** While it waits for the next record of a stream: there is none before this offset. */
  readonly restsAt: number | undefined;
  /** This replica receives no new records at the moment; another one may. */
  readonly isStranded: boolean;
  /** The stamp of the last result, or of the subscription's start before the first next(). */
  stamp(): ReadStamp;
  /**
   * Resolves with committed batches from `position` on, and moves it. At the tail it waits. One call at a time.
   * Rejects TRIMMED when retention overtook the reader, TOPIC_NOT_FOUND when the topic is deleted, CLOSED after
   * close().
   * @param bytesMax Soft cap: at least one whole batch comes back.
   * @param onWaiting Called when there is nothing to give for now: also below the tail, up to which compaction may
   *   have left no record.
   */
  next(bytesMax: number, onWaiting?: () => void): Promise<ReadResult>;
  /** Ends a waiting next() with CLOSED. */
  close(): void;
}

export interface TailResult extends ReadStamp {
  readonly topicId: number;
  readonly earliest: number;
  readonly tail: number;
}

export interface FoundTopic {
  readonly id: number;
  /** How many it has. */
  readonly partitions: number;
}
