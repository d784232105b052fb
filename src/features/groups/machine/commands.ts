/**
 * Commands of the coordinator as bytes: a number for the kind, then the members in the order below. A number never gets
 * a second meaning; a new command gets a new one, and a feature level.
 */
import { type ByteReader, ByteWriter, MalformedBytes } from '../../../base/byte-fields.ts';
import { readWhole, UnsupportedEntry } from '../../../machines/index.ts';
import type { CoordinatorCommand, PartitionKey, PositionSave } from './types.ts';

const KINDS = {
  join: 1,
  remove: 2,
  assign: 3,
  release: 4,
  save: 5,
  'delete-group': 6,
  'forget-topics': 7,
  'set-expiry': 8,
  expire: 9,
} as const satisfies Record<CoordinatorCommand['kind'], number>;

/** What PositionSave.ifWas can be. */
const CONDITIONS = { none: 0, absent: 1, equal: 2 } as const;

export function encodeCommand(command: CoordinatorCommand): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(KINDS[command.kind]);
  switch (command.kind) {
    case 'join':
      writer.text(command.group);
      writeFlag(writer, command.isLock);
      writer.text(command.id);
      writer.text(command.instance);
      writer.u53(command.startedAtMs);
      writeList(writer, command.topics, (id) => writer.u53(id));
      writer.u32(command.sessionMs);
      writer.u32(command.revokeMs);
      break;
    case 'remove':
      writer.text(command.group);
      writeList(writer, command.consumers, (id) => writer.text(id));
      break;
    case 'assign': {
      writer.text(command.group);
      writer.u53(command.epoch);
      // Each consumer once: its id is longer than the rest of a row.
      const consumers = [...new Set(command.rows.map(({ consumer }) => consumer))];
      const numbers = new Map(consumers.map((id, at) => [id, at]));
      writeList(writer, consumers, (id) => writer.text(id));
      writeList(writer, command.rows, (row) => {
        writeKey(writer, row);
        writer.u32(numbers.get(row.consumer)!);
      });
      break;
    }
    case 'release':
      writer.text(command.group);
      writer.text(command.consumer);
      writeList(writer, command.rows, (row) => {
        writeKey(writer, row);
        writer.u53(row.grant);
      });
      break;
    case 'save':
      writer.text(command.group);
      writer.text(command.consumer);
      writeList(writer, command.rows, (row) => writeSave(writer, row));
      break;
    case 'delete-group':
      writer.text(command.group);
      break;
    case 'forget-topics':
      writeList(writer, command.topicIds, (id) => writer.u53(id));
      break;
    case 'set-expiry':
      writer.text(command.group);
      writer.u53(command.afterMs);
      break;
    case 'expire':
      writeList(writer, command.groups, ({ name, usedAtMs }) => {
        writer.text(name);
        writer.u53(usedAtMs);
      });
      break;
    default:
      command satisfies never;
  }
  return writer.finish();
}

/** @throws UnsupportedEntry for anything that this version does not write. */
export function decodeCommand(bytes: Uint8Array): CoordinatorCommand {
  return readWhole(bytes, 'a command of the coordinator', readCommand);
}

function readCommand(reader: ByteReader): CoordinatorCommand {
  const number = reader.u8();
  switch (number) {
    case KINDS.join:
      return {
        kind: 'join',
        group: reader.text(),
        isLock: readFlag(reader),
        id: reader.text(),
        instance: reader.text(),
        startedAtMs: reader.u53(),
        topics: readList(reader, () => reader.u53()),
        sessionMs: reader.u32(),
        revokeMs: reader.u32(),
      };
    case KINDS.remove:
      return { kind: 'remove', group: reader.text(), consumers: readList(reader, () => reader.text()) };
    case KINDS.assign: {
      const group = reader.text();
      const epoch = reader.u53();
      const consumers = readList(reader, () => reader.text());
      const rows = readList(reader, () => {
        const key = readKey(reader);
        const consumer = consumers[reader.u32()];
        if (consumer === undefined) throw new MalformedBytes('a partition for a consumer that is not listed');
        return { ...key, consumer };
      });
      return { kind: 'assign', group, epoch, rows };
    }
    case KINDS.release:
      return {
        kind: 'release',
        group: reader.text(),
        consumer: reader.text(),
        rows: readList(reader, () => ({ ...readKey(reader), grant: reader.u53() })),
      };
    case KINDS.save:
      return {
        kind: 'save',
        group: reader.text(),
        consumer: reader.text(),
        rows: readList(reader, () => readSave(reader)),
      };
    case KINDS['delete-group']:
      return { kind: 'delete-group', group: reader.text() };
    case KINDS['forget-topics']:
      return { kind: 'forget-topics', topicIds: readList(reader, () => reader.u53()) };
    case KINDS['set-expiry']:
      return { kind: 'set-expiry', group: reader.text(), afterMs: reader.u53() };
    case KINDS.expire:
      return {
        kind: 'expire',
        groups: readList(reader, () => ({ name: reader.text(), usedAtMs: reader.u53() })),
      };
    default:
      throw new UnsupportedEntry(`command ${number} of the coordinator`);
  }
}

function writeSave(writer: ByteWriter, row: PositionSave): void {
  const { next, term, note, grant, ifWas } = row;
  writeKey(writer, row);
  writer.u53(next);
  writer.u53(term);
  writer.text(note);
  writer.u53(grant);
  writer.u8(ifWas === undefined ? CONDITIONS.none : ifWas === null ? CONDITIONS.absent : CONDITIONS.equal);
  if (typeof ifWas === 'number') writer.u53(ifWas);
}

function readSave(reader: ByteReader): PositionSave {
  // One literal, without spreading others: a save may have thousands of rows, and that would take ten times as long.
  return {
    topicId: reader.u53(),
    partition: reader.u32(),
    next: reader.u53(),
    term: reader.u53(),
    note: reader.text(),
    grant: reader.u53(),
    ifWas: readCondition(reader),
  };
}

function readCondition(reader: ByteReader): number | null | undefined {
  const condition = reader.u8();
  if (condition > CONDITIONS.equal) throw new MalformedBytes(`condition ${condition} of a save`);
  return condition === CONDITIONS.none ? undefined : condition === CONDITIONS.absent ? null : reader.u53();
}

function writeKey(writer: ByteWriter, { topicId, partition }: PartitionKey): void {
  writer.u53(topicId);
  writer.u32(partition);
}

function readKey(reader: ByteReader): PartitionKey {
  return { topicId: reader.u53(), partition: reader.u32() };
}

export function writeFlag(writer: ByteWriter, flag: boolean): void {
  writer.u8(flag ? 1 : 0);
}

export function readFlag(reader: ByteReader): boolean {
  const value = reader.u8();
  if (value > 1) throw new MalformedBytes(`${value} is neither true nor false`);
  return value === 1;
}

export function writeList<T>(writer: ByteWriter, items: readonly T[], write: (item: T) => void): void {
  writer.u32(items.length);
  for (const item of items) write(item);
}

export function readList<T>(reader: ByteReader, read: () => T): T[] {
  const count = reader.u32();
  const items: T[] = [];
  // Grows as bytes are found, whatever the count says.
  for (let at = 0; at < count; at += 1) items.push(read());
  return items;
}
