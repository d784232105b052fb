/**
 * The file `witness` of a data directory records the last flushed entry of each log. Zeros that begin at a frame
 * boundary look like unused space, so only a record outside the log can show that it once was longer.
 *
 *   one slot of 64 bytes per log: envelope 'LDWITNS ', body: u32 group id, u64 segment id, u64 index; empty if free
 *
 * A log keeps its slot, and no slot crosses a sector, so an interrupted write leaves each slot old or new. An outdated
 * slot only proves less than it could (doubt.ts), so no append waits for this file. A damaged slot may have
 * belonged to any log that has no intact one, so all of those are in doubt.
 *
 * A log gets its slot after its standing is durable, so the slot also reveals the loss of both. A crash can leave the
 * slot of a removed log, so it is cleared before a replica returns to the node.
 */
import { crc32c } from '../disk/checksum.ts';
import { type Disk, joinPath } from '../disk/disk.ts';
import {
  decodeEnvelope,
  ENVELOPE_BYTES,
  type EnvelopeKind,
  encodeEnvelope,
  envelopeStart,
  envelopeSum,
  SUM_AT,
} from '../disk/envelope.ts';
import { isUnreadable, withSecondTry } from '../disk/errors.ts';
import { FieldReader, putU64 } from '../disk/fields.ts';
import { Semaphore } from '../disk/semaphore.ts';
import { readWhole, replaceFile } from '../disk/small-file.ts';
import type { GroupId, LogIndex } from '../types.ts';
import type { Loss } from './doubt.ts';

export const WITNESS_NAME = 'witness';
const KIND: EnvelopeKind = { magic: 'LDWITNS ', version: 1, bodyBytesMax: 20 };
const SLOT_BYTES = 64;
/** A thousand slots may change twice a second, so all are encoded in this buffer, whose start never changes. */
const SCRATCH = Uint8Array.of(...envelopeStart(KIND, KIND.bodyBytesMax), ...new Uint8Array(KIND.bodyBytesMax));
const SCRATCH_VIEW = new DataView(SCRATCH.buffer);
/** Replaces a lost slot until its log is opened. Every log ends before it. */
const UNKNOWN_END: LogEnd = { segmentId: Number.MAX_SAFE_INTEGER, index: 0 };
/** No log ends before this. */
const EMPTY_END: LogEnd = { segmentId: 0, index: 0 };

/** The active segment and its last flushed entry. A truncation starts a new segment, so this never moves backward. */
export interface LogEnd {
  readonly segmentId: number;
  readonly index: LogIndex;
}

export function isBefore(end: LogEnd, other: LogEnd): boolean {
  return end.segmentId === other.segmentId ? end.index < other.index : end.segmentId < other.segmentId;
}

/** The entries that a log which ends at `end` has provably lost. A slot that replaces a damaged one proves nothing. */
export function provenLoss(end: LogEnd, witnessed: LogEnd | undefined): Loss | undefined {
  if (witnessed === undefined || !isBefore(end, witnessed) || witnessed.index <= end.index) return undefined;
  return { firstIndex: end.index + 1, lastIndex: witnessed.index };
}

interface Witnessed {
  readonly slot: number;
  end: LogEnd;
  readonly encoded: Uint8Array;
}

interface Slots {
  readonly logs: Map<GroupId, Witnessed>;
  readonly count: number;
  /** A slot is invalid, or repeats another one, as after a misdirected write. */
  readonly isDamaged: boolean;
}

/** The result is valid until the next call. */
function encodeSlot(groupId: GroupId, { segmentId, index }: LogEnd): Uint8Array {
  SCRATCH_VIEW.setUint32(ENVELOPE_BYTES, groupId, true);
  putU64(SCRATCH_VIEW, ENVELOPE_BYTES + 4, segmentId);
  putU64(SCRATCH_VIEW, ENVELOPE_BYTES + 12, index);
  SCRATCH_VIEW.setUint32(SUM_AT, crc32c(SCRATCH.subarray(ENVELOPE_BYTES), envelopeSum(SCRATCH)), true);
  return SCRATCH;
}

export function decodeWitness(bytes: Uint8Array, file: string): Slots {
  const logs = new Map<GroupId, Witnessed>();
  // A full disk can leave a part of a new slot.
  const count = Math.floor(bytes.length / SLOT_BYTES);
  let free = 0;
  for (let slot = 0; slot < count; slot += 1) {
    const encoded = bytes.subarray(slot * SLOT_BYTES, (slot + 1) * SLOT_BYTES);
    const body = decodeEnvelope(KIND, encoded, file);
    if (body === undefined) continue;
    const fields = new FieldReader(body);
    if (body.length === 0) free += 1;
    else logs.set(fields.u32(), { slot, end: { segmentId: fields.u64(), index: fields.u64() }, encoded });
  }
  return { logs, count, isDamaged: logs.size + free < count };
}

async function readSlots(disk: Disk, path: string): Promise<Slots> {
  let bytes = 0;
  try {
    bytes = (await withSecondTry(() => disk.stat(path)))?.bytes ?? 0;
    return decodeWitness(bytes === 0 ? new Uint8Array(0) : await withSecondTry(() => readWhole(disk, path)), path);
  } catch (error) {
    // An unreadable sector must not keep the node from starting.
    if (!isUnreadable(error)) throw error;
    // The next write must cover every slot, or an outdated one could become readable again and hide the current one.
    return { logs: new Map(), count: Math.floor(bytes / SLOT_BYTES), isDamaged: true };
  }
}

export class Witness {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #logs: Map<GroupId, Witnessed>;
  readonly #freeSlots: number[];
  /** Groups whose freed slot may still be in the file. */
  readonly #forgotten = new Set<GroupId>();
  readonly #writes = new Semaphore(1);
  #isChanged: boolean;
  #isNameDurable = false;

  private constructor(disk: Disk, directory: string, { logs, count, isDamaged }: Slots) {
    this.#disk = disk;
    this.#directory = directory;
    this.#logs = logs;
    this.#isChanged = isDamaged;
    const used = new Set([...logs.values()].map(({ slot }) => slot));
    this.#freeSlots = Array.from({ length: count }, (_, slot) => slot).filter((slot) => !used.has(slot));
  }

  /** @param groups The groups that have a log in this directory. */
  static async load(disk: Disk, directory: string, groups: readonly GroupId[]): Promise<Witness> {
    const slots = await readSlots(disk, joinPath(directory, WITNESS_NAME));
    const witness = new Witness(disk, directory, slots);
    const lost = slots.isDamaged ? groups.filter((groupId) => !slots.logs.has(groupId)) : [];
    for (const groupId of lost) witness.noteUnknown(groupId);
    return witness;
  }

  endOf(groupId: GroupId): LogEnd | undefined {
    return this.#logs.get(groupId)?.end;
  }

  /** Whether a log of this group was open here. A slot that replaces a damaged one does not prove that. */
  hasRecorded(groupId: GroupId): boolean {
    return (this.endOf(groupId) ?? UNKNOWN_END).segmentId !== UNKNOWN_END.segmentId;
  }

  note(groupId: GroupId, end: LogEnd): void {
    const known = this.#logs.get(groupId);
    if (known?.end.segmentId === end.segmentId && known.end.index === end.index) return;
    const encoded = encodeSlot(groupId, end);
    if (known === undefined) {
      this.#logs.set(groupId, { slot: this.#freeSlots.pop() ?? this.#logs.size, end, encoded: encoded.slice() });
    } else {
      // A write in progress has its own copy.
      known.encoded.set(encoded);
      known.end = end;
    }
    this.#isChanged = true;
  }

  /** Makes the next recovery of a closed log put it in doubt. */
  noteUnknown(groupId: GroupId): void {
    this.note(groupId, UNKNOWN_END);
  }

  /** Durably discards the end of a group's earlier log. The file may still have a slot that forget() has freed. */
  reset(groupId: GroupId): Promise<void> {
    if (this.#logs.has(groupId)) this.note(groupId, EMPTY_END);
    return this.save();
  }

  forget(groupId: GroupId): void {
    const known = this.#logs.get(groupId);
    if (known === undefined) return;
    this.#logs.delete(groupId);
    this.#freeSlots.push(known.slot);
    this.#forgotten.add(groupId);
    this.#isChanged = true;
  }

  /** Frees slots durably. It writes only if the file may have one of them. */
  async clear(groups: readonly GroupId[]): Promise<void> {
    for (const groupId of groups) this.forget(groupId);
    if (groups.some((groupId) => this.#forgotten.has(groupId))) await this.save();
  }

  /** Makes all changes durable with one write. After a failure, the next call writes every slot again. */
  save(): Promise<void> {
    return this.#writes.run(async () => {
      if (!this.#isChanged) return;
      this.#isChanged = false;
      const freed = [...this.#forgotten];
      try {
        await this.#write();
        for (const groupId of freed) this.#forgotten.delete(groupId);
      } catch (error) {
        this.#isChanged = true;
        throw error;
      }
    });
  }

  /** Resolves when no write is in progress. */
  settled(): Promise<void> {
    return this.#writes.run(async () => undefined);
  }

  async #write(): Promise<void> {
    const bytes = new Uint8Array((this.#logs.size + this.#freeSlots.length) * SLOT_BYTES);
    for (const { slot, encoded } of this.#logs.values()) bytes.set(encoded, slot * SLOT_BYTES);
    // Free slots have a checksum too, so that zeros count as damage.
    const freeSlot = encodeEnvelope(KIND, new Uint8Array(0));
    for (const slot of this.#freeSlots) bytes.set(freeSlot, slot * SLOT_BYTES);
    const path = joinPath(this.#directory, WITNESS_NAME);
    const exists = (await this.#disk.stat(path)) !== undefined;
    this.#isNameDurable &&= exists;
    const file = await this.#disk.open(path, exists ? 'write' : 'create');
    let isWritten = false;
    try {
      await file.writeDurable(0, [bytes]);
      isWritten = true;
    } catch (error) {
      if (!isUnreadable(error)) throw error;
    } finally {
      await file.close();
    }
    if (!isWritten) {
      // A part of an unreadable page can never be written in place.
      this.#isNameDurable = false;
      await replaceFile(this.#disk, this.#directory, WITNESS_NAME, [bytes]);
    }
    if (!this.#isNameDurable) await this.#disk.syncDirectory(this.#directory);
    this.#isNameDurable = true;
  }
}
