/**
 * Remembers the verdicts of transactions and the refs that were committed, for as long as the log of `.later` keeps
 * them. The stream index cannot do that: it forgets deleted streams early, and a stream per transaction would use up
 * the memory for the streams of users.
 *
 * An entry is a record in the batch of its verdict, so the log has both or neither. The digest of its name chooses one
 * of a fixed number of shards, each of which has two streams:
 *
 *   verdicts-N        one record per entry
 *   verdict-packs-N   copies of these entries, many per record, so that a new leader loads a shard in few reads
 *
 * Nothing is deleted or rewritten; entries go when the log is trimmed. A pack comes after its entries in the log, so it
 * outlives them, and a crash before it is written loses nothing. Memory holds four bytes per packed entry.
 */
import { createHash } from 'node:crypto';
import { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import { SerialQueue } from '../../../base/serial-queue.ts';
import { type DecodedRecord, LogError, type NewRecord } from '../../../protocol/index.ts';
import { type LaterReads, offsetsAfter, readAt, withoutIndex } from '../bucket.ts';

/** An outcome is stored as its index in this list. `repeated` is a commit that appended nothing. */
const OUTCOMES = ['commit', 'rollback', 'repeated'] as const;
export type Outcome = (typeof OUTCOMES)[number];

export interface Remembered {
  readonly outcome: Outcome;
  /** The offset of the entry in the log, which tells its age. */
  readonly offset: number;
}

interface Entry extends Remembered {
  readonly digest: Buffer;
}

interface Pack {
  readonly offset: number;
  readonly fingerprints: Uint32Array;
}

/** The first byte of each value. It differs from the kinds of delayed records (records.ts). */
const FORMAT = 0x80;
const DIGEST_BYTES = 16;
/** There is one shard for each value of the first byte of a digest. */
const SHARDS = 256;
const PACK_ENTRIES_MIN = 128;
const PACK_ENTRIES_MAX = 1_024;

type Write = (records: readonly NewRecord[]) => Promise<void>;

export class Verdicts {
  readonly #shards: readonly Shard[];

  constructor(reads: LaterReads, write: Write) {
    this.#shards = Array.from({ length: SHARDS }, (_, number) => new Shard(number, reads, write));
  }

  /** Whether the log has no entry. */
  get isEmpty(): boolean {
    return this.#shards.every((shard) => shard.isEmpty);
  }

  /** The record that stores an entry. The caller appends it together with the verdict. */
  recordOf(name: string, outcome: Outcome): NewRecord {
    const digest = digestOf(name);
    const value = Buffer.concat([Uint8Array.of(FORMAT, OUTCOMES.indexOf(outcome)), digest]);
    return { key: this.#shards[digest[0]!]!.entriesStream, value };
  }

  /** The newest entry with this name. @throws LogError when the log cannot be read now. */
  find(name: string): Promise<Remembered | undefined> {
    const digest = digestOf(name);
    return this.#shards[digest[0]!]!.find(digest);
  }
}

class Shard {
  readonly entriesStream: Uint8Array;
  readonly #packsStream: Uint8Array;
  readonly #reads: LaterReads;
  readonly #write: Write;
  /** Entries that are in no pack yet. Both lists are in log order. */
  #unpacked: Entry[] = [];
  #packs: Pack[] = [];
  /** The offset of the last entry that was read, by itself or in a pack. */
  #lastEntry = -1;
  readonly #lookups = new SerialQueue();
  #isPacking = false;

  constructor(number: number, reads: LaterReads, write: Write) {
    this.entriesStream = Buffer.from(`verdicts-${number}`);
    this.#packsStream = Buffer.from(`verdict-packs-${number}`);
    this.#reads = reads;
    this.#write = write;
  }

  get isEmpty(): boolean {
    return this.#reads.streamRow(this.entriesStream) === undefined;
  }

  /** Finds the newest entry of a digest. Lookups run one at a time, because each first reads the log's new records. */
  find(digest: Buffer): Promise<Remembered | undefined> {
    return this.#lookups.run(async () => {
      await this.#catchUp();
      this.#pack();
      return this.#unpacked.findLast((entry) => entry.digest.equals(digest)) ?? (await this.#findPacked(digest));
    });
  }

  async #findPacked(digest: Buffer): Promise<Entry | undefined> {
    const fingerprint = fingerprintOf(digest);
    const offsets = this.#packs.filter((pack) => pack.fingerprints.includes(fingerprint)).map(({ offset }) => offset);
    let found: Entry | undefined;
    await readAt(this.#reads, offsets, ({ value }) => {
      found = decodePack(value).findLast((entry) => entry.digest.equals(digest)) ?? found;
    });
    return found;
  }

  async #catchUp(): Promise<void> {
    if (!this.#reads.hasStreams) throw withoutIndex();
    await this.#readAfter(this.#packsStream, this.#packs.at(-1)?.offset ?? -1, ({ offset, value }) => {
      const entries = decodePack(value);
      this.#packs.push({ offset, fingerprints: Uint32Array.from(entries, ({ digest }) => fingerprintOf(digest)) });
      const last = entries.at(-1)!.offset;
      this.#unpacked = this.#unpacked.filter((entry) => entry.offset > last);
      this.#lastEntry = Math.max(this.#lastEntry, last);
    });
    await this.#readAfter(this.entriesStream, this.#lastEntry, ({ offset, value }) => {
      // The digest is copied, so that it does not keep the whole batch in memory.
      this.#unpacked.push({ offset, outcome: OUTCOMES[value[1]!]!, digest: Buffer.from(value.subarray(2)) });
      this.#lastEntry = offset;
    });
    const { earliest } = this.#reads;
    const isKept = ({ offset }: { readonly offset: number }): boolean => offset >= earliest;
    this.#packs = this.#packs.filter(isKept);
    this.#unpacked = this.#unpacked.filter(isKept);
  }

  async #readAfter(stream: Uint8Array, offset: number, visit: (record: DecodedRecord) => void): Promise<void> {
    const last = this.#reads.streamRow(stream)?.last ?? -1;
    for (let after = offset; after < last;) {
      const offsets = await offsetsAfter(this.#reads, stream, after);
      await readAt(this.#reads, offsets, visit);
      after = offsets.at(-1) ?? last;
    }
  }

  /** Writes a pack in the background. The next lookup reads it. */
  #pack(): void {
    if (this.#isPacking || this.#unpacked.length < PACK_ENTRIES_MIN) return;
    this.#isPacking = true;
    this.#write([{ key: this.#packsStream, value: encodePack(this.#unpacked.slice(0, PACK_ENTRIES_MAX)) }])
      .catch((error: unknown) => {
        // The entries are still in their own stream, and the next lookup tries again.
        if (!LogError.is(error)) throw error;
      })
      .finally(() => {
        this.#isPacking = false;
      });
  }
}

/** JSON keeps names apart that differ only in unpaired surrogates, which UTF-8 would not. */
function digestOf(name: string): Buffer {
  return createHash('sha256').update(JSON.stringify(name)).digest().subarray(0, DIGEST_BYTES);
}

/** A fingerprint omits the first byte of the digest, which is the same for a whole shard. */
function fingerprintOf(digest: Buffer): number {
  return digest.readUInt32BE(1);
}

function encodePack(entries: readonly Entry[]): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(FORMAT);
  for (const { offset, outcome, digest } of entries) {
    writer.varint(offset);
    writer.u8(OUTCOMES.indexOf(outcome));
    writer.blob(digest);
  }
  return writer.finish();
}

function decodePack(value: Uint8Array): readonly Entry[] {
  const reader = new ByteReader(value.subarray(1));
  const entries: Entry[] = [];
  while (!reader.isAtEnd) {
    entries.push({ offset: reader.varint(), outcome: OUTCOMES[reader.u8()]!, digest: Buffer.from(reader.blob()) });
  }
  return entries;
}
