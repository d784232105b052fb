/**
 * The file `witness` of a data directory records the last flushed entry of each log. Zeros that begin at a frame
 * boundary look like unused space, so only a record outside the log can show that it once was longer.
 *
 *   one slot of 64 bytes per log: envelope 'LDWITNS ', body: u32 group id, u64 segment id, u64 index
 *
 * A log keeps its slot, and no slot crosses a sector, so an interrupted write leaves each slot old or new. A damaged
 * slot counts as free. An outdated slot can at worst raise a needless doubt (doubt.ts), so nothing waits for this file.
 */
import { type Disk, joinPath } from '../disk/disk.ts';
import { decodeEnvelope, type EnvelopeKind, encodeEnvelope } from '../disk/envelope.ts';
import { isUnreadable } from '../disk/errors.ts';
import { FieldReader, FieldWriter } from '../disk/fields.ts';
import { Semaphore } from '../disk/semaphore.ts';
import { readWhole } from '../disk/small-file.ts';
import type { GroupId, LogIndex } from '../types.ts';

export const WITNESS_NAME = 'witness';
const KIND: EnvelopeKind = { magic: 'LDWITNS ', version: 1, bodyBytesMax: 20 };
const SLOT_BYTES = 64;

/** The active segment and its last flushed entry. A truncation starts a new segment, so this never moves backward. */
export interface LogEnd {
  readonly segmentId: number;
  readonly index: LogIndex;
}

interface Witnessed {
  readonly slot: number;
  readonly end: LogEnd;
  readonly encoded: Uint8Array;
}

export function decodeWitness(bytes: Uint8Array, file: string): Map<GroupId, Witnessed> {
  const logs = new Map<GroupId, Witnessed>();
  for (let slot = 0; slot * SLOT_BYTES < bytes.length; slot += 1) {
    const encoded = bytes.subarray(slot * SLOT_BYTES, (slot + 1) * SLOT_BYTES);
    const body = decodeEnvelope(KIND, encoded, file);
    if (body === undefined) continue;
    const fields = new FieldReader(body);
    logs.set(fields.u32(), { slot, end: { segmentId: fields.u64(), index: fields.u64() }, encoded });
  }
  return logs;
}

export class Witness {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #logs: Map<GroupId, Witnessed>;
  readonly #freeSlots: number[];
  readonly #writes = new Semaphore(1);
  #isChanged = false;
  #isNameDurable = false;

  private constructor(disk: Disk, directory: string, bytes: Uint8Array) {
    this.#disk = disk;
    this.#directory = directory;
    this.#logs = decodeWitness(bytes, joinPath(directory, WITNESS_NAME));
    const used = new Set([...this.#logs.values()].map(({ slot }) => slot));
    const slots = Array.from({ length: Math.ceil(bytes.length / SLOT_BYTES) }, (_, slot) => slot);
    this.#freeSlots = slots.filter((slot) => !used.has(slot));
  }

  static async load(disk: Disk, directory: string): Promise<Witness> {
    const path = joinPath(directory, WITNESS_NAME);
    try {
      if ((await disk.stat(path)) !== undefined) return new Witness(disk, directory, await readWhole(disk, path));
    } catch (error) {
      // An unreadable sector is treated like damaged slots, and must not keep the node from starting.
      if (!isUnreadable(error)) throw error;
    }
    return new Witness(disk, directory, new Uint8Array(0));
  }

  endOf(groupId: GroupId): LogEnd | undefined {
    return this.#logs.get(groupId)?.end;
  }

  note(groupId: GroupId, { segmentId, index }: LogEnd): void {
    const known = this.#logs.get(groupId);
    if (known?.end.segmentId === segmentId && known.end.index === index) return;
    const slot = known?.slot ?? this.#freeSlots.pop() ?? this.#logs.size;
    const encoded = encodeEnvelope(KIND, new FieldWriter().u32(groupId).u64(segmentId).u64(index).finish());
    this.#logs.set(groupId, { slot, end: { segmentId, index }, encoded });
    this.#isChanged = true;
  }

  forget(groupId: GroupId): void {
    const known = this.#logs.get(groupId);
    if (known === undefined) return;
    this.#logs.delete(groupId);
    this.#freeSlots.push(known.slot);
    this.#isChanged = true;
  }

  /** Makes all changes durable with one write. After a failure, the next call writes every slot again. */
  save(): Promise<void> {
    return this.#writes.run(async () => {
      if (!this.#isChanged) return;
      this.#isChanged = false;
      try {
        await this.#write();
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
    const path = joinPath(this.#directory, WITNESS_NAME);
    const exists = (await this.#disk.stat(path)) !== undefined;
    this.#isNameDurable &&= exists;
    const file = await this.#disk.open(path, exists ? 'write' : 'create');
    try {
      await file.writeDurable(0, [bytes]);
    } finally {
      await file.close();
    }
    if (!this.#isNameDurable) await this.#disk.syncDirectory(this.#directory);
    this.#isNameDurable = true;
  }
}
