/**
 * Types that all of storage shares. Brands exist in the type alone, so they cost nothing at run time. They are
 * structurally equal to those in src/raft, so the two agree without importing each other.
 */

/** Position of an entry in one log: 1, 2, 3 ... without holes. 0 means "before the first entry". */
export type LogIndex = number & { readonly unit?: 'LogIndex' };
/** Raft's logical time: at least 1 after the first election, 0 before it. */
export type Term = number & { readonly unit?: 'Term' };
/** Position of a record in a partition: 0, 1, 2 ... without holes. Entries without records use no offset. */
export type Offset = number & { readonly unit?: 'Offset' };
/** Identifies a log on a node. Assigned by the catalog and never reused; the catalog itself is group 0. */
export type GroupId = number & { readonly unit?: 'GroupId' };
export type ByteCount = number & { readonly unit?: 'ByteCount' };
/** Milliseconds since the epoch (append times) or a duration in ms. */
export type Ms = number & { readonly unit?: 'Ms' };

/** The kinds of entry. An unknown kind is refused as UNSUPPORTED. */
export type EntryKind = 'batch' | 'no-op' | 'membership' | 'control';

/** The producer of a batch, for deduplication. */
export interface ProducerTuple {
  /** 16 bytes as 32 lower-case hex digits. */
  readonly id: string;
  /** The producer's epoch, a u32. A higher epoch fences the lower ones. */
  readonly epoch: number;
  /** Sequence number of the batch's first record, 0 .. 2^53-1. */
  readonly sequence: number;
  /** Its sequence numbers count batches instead of records. */
  readonly countsBatches?: boolean | undefined;
}

/** The running 8-byte checksum over all entries up to and including one, as two unsigned 32-bit halves. */
export interface ChainSum {
  readonly high: number;
  readonly low: number;
}

/** Fields of an entry header. See format.ts for the byte layout. */
export interface EntryHeader {
  readonly kind: EntryKind;
  /** Reserved; 0. An entry with an unknown flag is refused. */
  readonly flags: number;
  readonly groupId: GroupId;
  readonly index: LogIndex;
  readonly term: Term;
  /** Offset of the first record. For an entry without records: the offset of the next record. */
  readonly baseOffset: Offset;
  /** Records in the payload; 0 unless kind is 'batch'. */
  readonly recordCount: number;
  /** The append time, set by the leader. Never lower than that of the previous entry. */
  readonly appendTimeMs: Ms;
  readonly producer: ProducerTuple | undefined;
  readonly payloadBytes: ByteCount;
  /** CRC-32C of the payload. For a batch, it is the batch's own checksum. */
  readonly payloadChecksum: number;
  readonly chain: ChainSum;
  /** Set when compaction removed records from the payload. All other fields are as they were appended. */
  readonly compacted?: CompactedPayload | undefined;
}

/** The rest of a batch's payload after compaction; empty when none of its records is left. */
export interface CompactedPayload {
  readonly payloadBytes: ByteCount;
  /** CRC-32C of the whole remaining payload. */
  readonly payloadChecksum: number;
}

/** One entry: decoded header, the header's bytes and the payload. Frozen, since many callers share it. */
export interface LogEntry {
  readonly header: EntryHeader;
  /** A compacted entry has a prefix in front of its header (compacted-entry.ts). */
  readonly headerBytes: Uint8Array;
  readonly payload: Uint8Array;
}

/** Term and vote. Must be durable before any message that depends on them is sent. */
export interface HardState {
  readonly term: Term;
  readonly votedFor: string | undefined;
}

/** Identifies an entry: its index alone would be ambiguous after a truncation. */
export interface EntryId {
  readonly term: Term;
  readonly index: LogIndex;
}

/** A run of entries of one term. */
export interface TermRun {
  readonly term: Term;
  /** The last index of the run, inclusive. */
  readonly lastIndex: LogIndex;
}

/**
 * The state at `index`: what a log needs to continue after the entries up to it are removed. It holds no records, so it
 * never replaces records that are retained.
 */
export interface Snapshot {
  readonly index: LogIndex;
  readonly term: Term;
  /** Offset of the first record after `index`. */
  readonly nextOffset: Offset;
  readonly appendTimeMs: Ms;
  readonly chain: ChainSum;
  /** The partition's state (producer table, positions, membership, log start). Storage does not read it. */
  readonly state: Uint8Array;
}

/** Bytes that fail their checksum although they were flushed. They stay as they are until repaired. */
export interface Damage {
  readonly file: string;
  /** First damaged byte of the file. */
  readonly position: number;
  /** Entries that cannot be read, inclusive on both ends. */
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** 'sealed': the end of the log is intact, so the replica may vote and ack. 'tail': it may not. */
  readonly where: 'sealed' | 'tail';
}
