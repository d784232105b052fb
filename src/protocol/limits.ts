/**
 * Every limit on size, count and depth that a peer or a client can reach, with its reason. The limits are checked
 * against each other at load, so that a contradiction fails before the node starts.
 */
import { assert } from './errors.ts';

const KiB = 1024;
const MiB = 1024 * KiB;

/** Offsets, epochs-in-JSON, sequences: safe integers, checked at every decode. */
export const NUMBER_MAX: number = Number.MAX_SAFE_INTEGER;
/** The last moment that a date can name, in ms since the epoch. What people see as a time is not later. */
export const TIME_MS_MAX = 8_640_000_000_000_000;
/** Key + value + headers of one record, by default. */
export const RECORD_BYTES_MAX: number = 1 * MiB;
/** One encoded record batch, by default. */
export const BATCH_BYTES_MAX: number = 4 * MiB;
/** One batch in a log. A dead letter or a renamed copy of a largest batch has longer headers than its original. */
export const STORED_BATCH_BYTES_MAX: number = BATCH_BYTES_MAX + 32 * KiB;
/** What an export with `batchFrom` returns at once. In base64, a largest batch exceeds a response. */
export const EXPORT_CHUNK_BYTES: number = 2 * MiB;
/** Records in one batch: bounds what decoding one batch can allocate. */
export const BATCH_RECORDS_MAX = 100_000;
export const RECORD_HEADERS_MAX = 64;
/** The protobuf header of a frame. */
export const FRAME_HEADER_BYTES_MAX: number = 64 * KiB;
/** The protobuf header of a RESPONSE: the description of every topic of a large cluster. */
export const RESPONSE_HEADER_BYTES_MAX: number = 4 * MiB;
/** The protobuf header of a REQUEST. The positions of a group that fit a response can be saved again. */
export const REQUEST_HEADER_BYTES_MAX: number = RESPONSE_HEADER_BYTES_MAX;
/** Protobuf fields in one header, nested ones included: bounds what decoding can allocate for a few bytes each. */
export const HEADER_FIELDS_MAX = 500_000;
/** Each text of a failure; longer ones are cut. */
export const FAILURE_TEXT_CHARS_MAX = 1_000;
/** One WebSocket message: a largest batch, its header and the envelope. */
export const FRAME_BYTES_MAX: number = BATCH_BYTES_MAX + FRAME_HEADER_BYTES_MAX + 64;
/** Maximum length of a topic name, which consists of [A-Za-z0-9._-] and has no leading dot. */
export const TOPIC_NAME_BYTES_MAX = 200;
/** Maximum size of the key that names a stream. */
export const STREAM_NAME_BYTES_MAX = 512;
export const PARTITIONS_PER_TOPIC_MAX = 256;
export const TOPICS_MAX = 10_000;
/** Subscriptions to single streams: a server has one for each user who follows a conversation. */
export const STREAM_READERS_PER_CONNECTION_MAX = 10_000;
/** Subscriptions to whole partitions: the last consumer of a group gets all partitions of its topics. */
export const SUBSCRIPTIONS_PER_CONNECTION_MAX: number = STREAM_READERS_PER_CONNECTION_MAX;
export const CHANNEL_MAX = 0xffff_ffff;
export const CREDIT_BYTES_MAX: number = 64 * MiB;
export const CLIENT_ID_BYTES_MAX = 128;
/** Unanswered bytes of appends: of one connection, and of a node. Above: OVERLOADED. */
export const CONNECTION_INFLIGHT_BYTES_MAX: number = 32 * MiB;
export const NODE_INFLIGHT_BYTES_MAX: number = 128 * MiB;
/** Bytes of messages and bodies that have arrived in part, over all clients of a node. Above: one is cut off. */
export const NODE_HALF_SENT_BYTES_MAX: number = 256 * MiB;
export const READ_RECORDS_DEFAULT = 1_000;
export const READ_RECORDS_MAX = 10_000;
export const READ_BYTES_MAX: number = 4 * MiB;
export const WAIT_MS_MAX = 30_000;
/** How long a node works for the level of a read (to catch up, or to query the leader) when wait_ms is shorter. */
export const READ_LEVEL_MS = 2_000;
/** The server gives up an append after this: TIMEOUT, outcome unknown. */
export const APPEND_TIMEOUT_MS = 10_000;
/** Batches of one producer remembered for de-duplication. */
export const PRODUCER_WINDOW_BATCHES = 5;
/** How long a compacted topic keeps a tombstone when its configuration does not set it. */
export const TOMBSTONE_RETENTION_MS_DEFAULT: number = 24 * 3_600_000;
/** Silence after which a consumer loses its partitions, or a lock its owner; and what a client may choose. */
export const SESSION_MS_DEFAULT = 30_000;
export const SESSION_MS_MIN = 1_000;
export const SESSION_MS_MAX = 3_600_000;
/** How long a consumer may take to give up a partition, unless it asks for another time. */
export const REVOKE_MS_DEFAULT = 60_000;
export const REVOKE_MS_MAX: number = 24 * 3_600_000;
/** Consumers of a group, or owners that wait for a lock. */
export const GROUP_CONSUMERS_MAX = 1_000;
/** Partitions in one request of a consumer: of all topics that a group usually reads. */
export const GROUP_PARTITIONS_MAX = 4_096;
/** The failing partitions that a consumer reports, and that the coordinator keeps for a group. */
export const GROUP_FAILURES_MAX = 16;
/** The code and the message of such a failure. Longer ones are cut. */
export const FAILURE_CODE_BYTES_MAX = 64;
export const FAILURE_MESSAGE_BYTES_MAX: number = 1 * KiB;
/** What a consumer may keep with the position of a partition. */
export const POSITION_NOTE_BYTES_MAX: number = 4 * KiB;
/** Consumers and partitions of groups, and bytes of notes, in one of the 16 partitions of the coordinator. */
export const COORDINATOR_ROWS_MAX = 100_000;
export const COORDINATOR_NOTE_BYTES_MAX: number = 64 * MiB;
export const QUEUES_PER_TOPIC_MAX = 64;
/** Open records of a queue in a partition. Above the limit only these are delivered; the backlog waits in the log. */
export const QUEUE_OPEN_MAX = 20_000;
/** Why a job is rejected: stored with the record until its dead letter is written. Longer strings are cut. */
export const REASON_CHARS_MAX = 1_000;
/** Jobs that one worker may have in flight in a partition. */
export const WORKER_JOBS_MAX = 1_000;
/** The lowest rate limit of a queue, in jobs per second. Its interval of 11.6 days fits into a timer. */
export const RATE_MIN = 0.000_001;
export const JOBS_PER_PAGE_MAX = 1_000;
/** How long a record can wait until it is appended. */
export const LATER_MS_MAX: number = 90 * 24 * 3_600_000;
export const LATER_PER_PAGE_MAX = 1_000;
/** Prepared records of one transaction, as the topics get them: a request has them as text. */
export const PREPARED_BYTES_MAX: number = 2 * MiB;
export const PREPARED_RECORDS_MAX = 1_000;
/** Transactions that wait for a verdict, in one of the 4 partitions of `.later`. */
export const PREPARED_MAX = 100_000;
/** What an application calls a transaction. The leader has them all in memory. */
export const REF_CHARS_MAX = 256;
/** When the processes of an outbox are asked about a transaction. */
export const CHECK_MS_DEFAULT = 60_000;
export const CHECK_MS_MAX: number = 24 * 3_600_000;
/** The record of a stored schedule as JSON, and all stored schedules. Their table is in memory. */
export const STORED_RECORD_BYTES_MAX: number = 64 * KiB;
export const STORED_SCHEDULES_BYTES_MAX: number = 64 * MiB;
/** Defaults of a queue. */
export const LEASE_MS_DEFAULT = 30_000;
export const DELIVERIES_DEFAULT = 8;
export const BACKOFF_MS_DEFAULT: readonly number[] = [1_000, 10_000, 60_000, 600_000];
/** Users, the tokens of each, and issuers of tokens, in a cluster. */
export const USERS_MAX = 1_000;
export const TOKENS_PER_USER_MAX = 8;
export const ISSUERS_MAX = 16;
/** Sessions of a user in browsers, and how long each lasts. A new one above the limit ends the oldest. */
export const SESSIONS_PER_USER_MAX = 32;
export const USER_SESSION_MS: number = 12 * 3_600_000;
/** A session this short is made to be exchanged for a longer one: it may stand in a link. */
export const LINK_SESSION_MS = 60_000;
/** Public keys and grants of an issuer. */
export const ISSUER_KEYS_MAX = 16;
export const GRANTS_MAX = 64;
/** Subjects of issuers whose tokens were revoked and have not expired yet. */
export const REVOCATIONS_MAX = 10_000;
/** The longest life of a token of an issuer, and of one that an application signed for this cluster alone. */
export const ISSUER_TOKEN_MS_MAX: number = 24 * 3_600_000;
export const OWN_TOKEN_MS_MAX = 3_600_000;
/** How far the clock of an issuer may differ from that of a node. */
export const ISSUER_CLOCK_MS = 30_000;
/** Names and patterns that one permission lists. */
export const ACCESS_NAMES_MAX = 64;
/** Maximum size of a token, whether of a user or an issuer. */
export const TOKEN_BYTES_MAX: number = 4 * KiB;
/**
 * Limits for callers that have yet to show a token, on a node that needs one: their connections per node, the bytes of
 * an incomplete message, and the time.
 */
export const UNKNOWN_CALLERS_MAX = 1_000;
export const UNKNOWN_CALLER_BYTES_MAX: number = 16 * KiB;
export const UNKNOWN_CALLER_MS = 5_000;
/** Producers remembered per partition. The one that has been idle longest is removed first. */
export const PRODUCERS_MAX = 100_000;

assert(RECORD_BYTES_MAX <= BATCH_BYTES_MAX, 'a largest record fits in a batch');
assert(FRAME_BYTES_MAX > BATCH_BYTES_MAX + FRAME_HEADER_BYTES_MAX, 'a largest batch fits in a frame');
assert(FRAME_BYTES_MAX > STORED_BATCH_BYTES_MAX + FRAME_HEADER_BYTES_MAX / 2, 'a largest stored batch fits in a frame');
assert(
  REQUEST_HEADER_BYTES_MAX > GROUP_PARTITIONS_MAX * TOPIC_NAME_BYTES_MAX,
  'a request names all partitions of a consumer',
);
assert(UNKNOWN_CALLER_BYTES_MAX > 2 * TOKEN_BYTES_MAX, 'a caller can show a largest token');
assert(FRAME_BYTES_MAX > RESPONSE_HEADER_BYTES_MAX, 'a largest response fits in a frame');
assert(CONNECTION_INFLIGHT_BYTES_MAX >= FRAME_BYTES_MAX, 'a connection may have a largest frame in flight');
assert(NODE_INFLIGHT_BYTES_MAX >= CONNECTION_INFLIGHT_BYTES_MAX, 'a node allows what one connection may');
assert(6 * FAILURE_TEXT_CHARS_MAX * 3 < FRAME_HEADER_BYTES_MAX, 'a largest failure fits in a header');
assert(READ_BYTES_MAX >= BATCH_BYTES_MAX, 'a read can return a largest batch');
