/**
 * The hard state (term and vote) of one log: two slots in different 4 KiB pages of a file of fixed size, each an
 * envelope with a sequence number. Overwriting allocates nothing, so a full disk does not prevent elections.
 *
 *   envelope 'LDHARDS ', body: 16B disk UUID, u32 group id, u64 sequence, u64 term, u8 1 when a vote follows, text vote
 *
 * A save writes one slot, flushes, writes the other, flushes, and then resolves. So at any moment at least one slot
 * contains the last saved state, or a newer one whose save has not resolved. One damaged slot never brings an older
 * state back. If both are damaged, the file is CORRUPT and this replica must not vote.
 */
import { type Disk, type File, joinPath, PAGE_BYTES } from '../disk/disk.ts';
import { decodeEnvelope, type EnvelopeKind, encodeEnvelope } from '../disk/envelope.ts';
import { StorageError } from '../disk/errors.ts';
import { FieldReader, FieldWriter, fromHex, toHex } from '../disk/fields.ts';
import { readAroundBadPages } from '../disk/file-window.ts';
import type { ByteCount, GroupId, HardState } from '../types.ts';

export const HARD_STATE_NAME = 'hard-state';

const KIND: EnvelopeKind = { magic: 'LDHARDS ', version: 1, bodyBytesMax: 512 };
const SLOTS: readonly ByteCount[] = [0, PAGE_BYTES];

export const FIRST_HARD_STATE: HardState = Object.freeze({ term: 0, votedFor: undefined });

interface Owner {
  readonly groupId: GroupId;
  readonly diskUuid: string;
}

interface Slot {
  readonly sequence: number;
  readonly state: HardState;
}

const FIRST_SLOT: Slot = { sequence: 1, state: FIRST_HARD_STATE };

/** The content of the file of a new log. */
export function encodeFirstHardState(owner: Owner): Uint8Array[] {
  const block = encodeHardStateSlot(FIRST_SLOT, owner);
  return SLOTS.map(() => block);
}

export function encodeHardStateSlot(slot: Slot, owner: Owner): Uint8Array {
  const body = new FieldWriter().bytes(fromHex(owner.diskUuid, 16)).u32(owner.groupId).u64(slot.sequence);
  body.u64(slot.state.term).u8(slot.state.votedFor === undefined ? 0 : 1);
  if (slot.state.votedFor !== undefined) body.text(slot.state.votedFor);
  const block = new Uint8Array(PAGE_BYTES);
  block.set(encodeEnvelope(KIND, body.finish()));
  return block;
}

export function decodeHardStateSlot(block: Uint8Array, owner: Owner, file: string): Slot | undefined {
  const body = decodeEnvelope(KIND, block, file);
  if (body === undefined) return undefined;
  const fields = new FieldReader(body);
  const diskUuid = toHex(fields.bytes(16));
  const groupId = fields.u32();
  if (diskUuid !== owner.diskUuid || groupId !== owner.groupId) {
    throw new StorageError('FOREIGN', `hard state of group ${groupId} on disk ${diskUuid}`, { file });
  }
  const sequence = fields.u64();
  const term = fields.u64();
  return { sequence, state: { term, votedFor: fields.u8() === 0 ? undefined : fields.text() } };
}

/** The hard-state file of a log. Saves are written one after the other. */
export class HardStateFile {
  readonly #file: File;
  readonly #owner: Owner;
  /** The slot positions in write order. A slot that was damaged when the file was opened comes first. */
  readonly #slots: readonly ByteCount[];
  #sequence: number;
  #state: HardState;

  private constructor(file: File, owner: Owner, slots: readonly ByteCount[], slot: Slot) {
    this.#file = file;
    this.#owner = owner;
    this.#slots = slots;
    this.#sequence = slot.sequence;
    this.#state = slot.state;
  }

  /** Opens a file that this process has just created with encodeFirstHardState(), without reading it. */
  static async openNew(disk: Disk, directory: string, owner: Owner): Promise<HardStateFile> {
    const file = await disk.open(joinPath(directory, HARD_STATE_NAME), 'write', 'durable-writes');
    return new HardStateFile(file, owner, SLOTS, FIRST_SLOT);
  }

  /** Reads both slots. Writes nothing: rewriteSlots() repairs a damaged one, once the whole log has been checked. */
  static async open(disk: Disk, directory: string, owner: Owner): Promise<{ file: HardStateFile; isWhole: boolean }> {
    const path = joinPath(directory, HARD_STATE_NAME);
    if ((await disk.stat(path)) === undefined) {
      throw new StorageError('CORRUPT', 'the hard state is missing', { file: path });
    }
    const file = await disk.open(path, 'write', 'durable-writes');
    try {
      const slots = await readSlots(file, owner, path);
      const newest = newestOf(slots);
      if (newest === undefined) {
        throw new StorageError('CORRUPT', 'both slots of the hard state are damaged; remove this replica', {
          file: path,
        });
      }
      const isWhole = slots.every((slot) => slot?.sequence === newest.sequence);
      const order = slots[1]?.sequence === newest.sequence ? SLOTS : SLOTS.toReversed();
      return { file: new HardStateFile(file, owner, order, newest), isWhole };
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  get state(): HardState {
    return this.#state;
  }

  /** Saves the state, durably in both slots. Calls must not overlap. */
  async save(state: HardState): Promise<void> {
    this.#sequence++;
    this.#state = state;
    const block = encodeHardStateSlot({ sequence: this.#sequence, state }, this.#owner);
    // The second slot is written only when the first is durable, so a power failure never damages both.
    for (const position of this.#slots) await this.#file.writeDurable(position, [block]);
  }

  /** Writes the recovered state to both slots. */
  async rewriteSlots(): Promise<void> {
    await this.save(this.#state);
  }

  async flush(): Promise<void> {
    await this.#file.flush();
  }

  async close(): Promise<void> {
    await this.#file.close();
  }
}

/** The hard state as recovery would read it, for inspection; undefined when both slots are damaged. */
export async function readHardState(disk: Disk, directory: string, owner: Owner): Promise<HardState | undefined> {
  const path = joinPath(directory, HARD_STATE_NAME);
  const file = await disk.open(path, 'read');
  try {
    return newestOf(await readSlots(file, owner, path))?.state;
  } finally {
    await file.close();
  }
}

function newestOf(slots: readonly (Slot | undefined)[]): Slot | undefined {
  return slots.reduce((a, b) => (a === undefined || (b !== undefined && b.sequence > a.sequence) ? b : a), undefined);
}

async function readSlots(file: File, owner: Owner, path: string): Promise<(Slot | undefined)[]> {
  const bytes = await readAroundBadPages(file, new Uint8Array(SLOTS.length * PAGE_BYTES));
  return SLOTS.map((position) => decodeHardStateSlot(bytes.subarray(position, position + PAGE_BYTES), owner, path));
}
