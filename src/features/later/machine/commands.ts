/**
 * Commands for records for later as bytes: a number for the kind, then the members in the order below. A number never
 * gets a second meaning; a new command gets a new one, and a feature level.
 */
import { type ByteReader, ByteWriter, MalformedBytes } from '../../../base/byte-fields.ts';
import { readWhole } from '../../../machines/index.ts';
import type { Due, LaterCommand, Lot } from './types.ts';

const KINDS = {
  lot: 1,
  relayed: 2,
  recall: 3,
  drop: 4,
  forget: 5,
  pass: 6,
  rewind: 7,
} as const satisfies Record<LaterCommand['kind'], number>;

export function encodeLaterCommand(command: LaterCommand): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u8(KINDS[command.kind]);
  if ('target' in command) writer.varint(command.target);
  if ('epoch' in command) writer.varint(command.epoch);
  if ('sequence' in command) writer.varint(command.sequence);
  if ('rewinds' in command) writer.varint(command.rewinds);
  if (command.kind === 'lot') writeLot(writer, command);
  if (command.kind === 'drop') writeDue(writer, command);
  if (command.kind === 'rewind') writer.varint(command.before);
  if ('minute' in command) writer.varint(command.minute);
  return writer.finish();
}

/** @throws UnsupportedEntry for anything that this version does not write. */
export function decodeLaterCommand(bytes: Uint8Array): LaterCommand {
  return readWhole(bytes, 'a command for records for later', readCommand);
}

function readCommand(reader: ByteReader): LaterCommand {
  const kind = reader.u8();
  switch (kind) {
    case KINDS.lot:
      return { kind: 'lot', ...readPlace(reader), rewinds: reader.varint(), ...readLot(reader) };
    case KINDS.relayed:
      return { kind: 'relayed', ...readPlace(reader) };
    case KINDS.recall:
      return { kind: 'recall', target: reader.varint(), epoch: reader.varint() };
    case KINDS.drop:
      return { kind: 'drop', target: reader.varint(), rewinds: reader.varint(), ...readDue(reader) };
    case KINDS.forget:
      return { kind: 'forget', target: reader.varint() };
    case KINDS.pass:
      return { kind: 'pass', minute: reader.varint() };
    case KINDS.rewind:
      return { kind: 'rewind', before: reader.varint(), minute: reader.varint() };
    default:
      throw new MalformedBytes(`kind ${kind}`);
  }
}

function readPlace(reader: ByteReader): { readonly target: number; readonly epoch: number; readonly sequence: number } {
  return { target: reader.varint(), epoch: reader.varint(), sequence: reader.varint() };
}

export function writeLot(writer: ByteWriter, { places, records, last }: Lot): void {
  writer.varint(places.length);
  for (const place of places) writer.varint(place);
  writer.varint(records);
  writeDue(writer, last);
}

export function readLot(reader: ByteReader): Lot {
  const places: number[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) places.push(reader.varint());
  return { places, records: reader.varint(), last: readDue(reader) };
}

export function writeDue(writer: ByteWriter, { dueMs, id }: Due): void {
  writer.varint(dueMs);
  writer.varint(id);
}

export function readDue(reader: ByteReader): Due {
  return { dueMs: reader.varint(), id: reader.varint() };
}
