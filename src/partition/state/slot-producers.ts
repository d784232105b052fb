/**
 * The producers under which transactions are published. Their ids are among those that the cluster reserves:
 *
 *     16 hex digits: the Raft group of the home    0000007    3 digits: the slot    6 digits: the era
 *
 * The era is the part of a commit's serial that does not fit into the epoch. It changes about every 50 days.
 *
 * The senders of dead letters share the reserved ids. The second half of their ids is either a hash from 2^39 on, or a
 * log index, which stays far below the 481 billion at which the slots begin.
 */
import assert from 'node:assert';

const SLOT_ID = /^0{8}(?!0{8})[0-9a-f]{8}0{6}7/;
const ERA_DIGITS = 6;
const EPOCHS = 2 ** 32;

export function slotProducer(
  home: number,
  slot: number,
  serial: number,
): { readonly id: string; readonly epoch: number } {
  const id = `${hex(home, 16)}0000007${hex(slot, 3)}${hex(Math.floor(serial / EPOCHS), ERA_DIGITS)}`;
  assert(id.length === 32 && slotOf(id) !== undefined, 'targets recognize the producer of a slot');
  return { id, epoch: serial % EPOCHS };
}

/** Returns what the ids of a slot have in common, or undefined for any other producer. */
export function slotOf(id: string): string | undefined {
  return id[0] === '0' && SLOT_ID.test(id) ? id.slice(0, -ERA_DIGITS) : undefined;
}

function hex(number: number, digits: number): string {
  return number.toString(16).padStart(digits, '0');
}
