/** The byte layouts of the commands of `.later`. A tag is never reused; a new command needs a feature level. */
import { encode, type Layout, list, readWhole, struct, union, varint } from '../../../machines/index.ts';
import type { Due, InFlightBatch, LaterCommand } from './types.ts';

export const DUE: Layout<Due> = struct({ dueMs: varint, id: varint });

const id = { target: varint, epoch: varint, sequence: varint };
const batch = { offsets: list(varint, varint), records: varint, last: DUE };

export const IN_FLIGHT_BATCH: Layout<InFlightBatch> = struct(batch);

const COMMAND = union<LaterCommand>((tag) => `an unknown command for delayed records (kind ${tag})`, {
  'begin-batch': [1, { ...id, rewinds: varint, ...batch }],
  delivered: [2, id],
  abort: [3, { target: varint, epoch: varint }],
  drop: [4, { target: varint, rewinds: varint, dueMs: varint, id: varint }],
  forget: [5, { target: varint }],
  advance: [6, { bucket: varint }],
  rewind: [7, { before: varint, bucket: varint }],
});

export function encodeLaterCommand(command: LaterCommand): Uint8Array {
  return encode(COMMAND, command);
}

/** @throws UnsupportedEntry for anything that this version does not write. */
export function decodeLaterCommand(bytes: Uint8Array): LaterCommand {
  return readWhole(bytes, 'a command for delayed records', COMMAND.read);
}
