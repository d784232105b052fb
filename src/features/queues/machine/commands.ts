/**
 * Commands of the work queues as bytes: a number for the kind, then the members in the order below. A number never gets
 * a second meaning; a new command gets a new one, and a feature level.
 */
import { type ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import { readWhole, UnsupportedEntry } from '../../../machines/index.ts';
import type { OffsetRange } from './offset-set.ts';
import type { Adopted, QueueCommand, Settlement, WantedRange } from './types.ts';
import { readNames, writeNames } from './waits.ts';

const KINDS = {
  open: 1,
  close: 2,
  take: 3,
  settle: 4,
  skip: 5,
  lose: 6,
  lot: 7,
  relayed: 8,
  recall: 9,
  lost: 10,
  buried: 11,
  reopen: 12,
  adopt: 13,
  used: 14,
  forget: 15,
} as const satisfies Record<QueueCommand['kind'], number>;
const SETTLEMENTS = {
  ack: 0,
  retry: 1,
  reject: 2,
  return: 3,
  postpone: 4,
  fail: 5,
  refuse: 6,
  wait: 7,
  await: 8,
} as const satisfies Record<Settlement['kind'], number>;
const WORKER_BYTES = 16;
/** Takes and settlements are by far the most frequent, and mostly of a few ranges. */
const COMMAND_BYTES = 64;

export function encodeQueueCommand(command: QueueCommand): Uint8Array {
  const writer = new ByteWriter(COMMAND_BYTES);
  writer.u8(KINDS[command.kind]);
  writer.text(command.queue);
  switch (command.kind) {
    case 'open':
      writer.varint(command.next);
      break;
    case 'close':
      break;
    case 'take':
      writer.hex(command.worker, WORKER_BYTES);
      writer.varint(command.perShare);
      writeRanges(writer, command.ranges, ({ share, after }) => {
        writer.varint(share);
        writer.varint(after + 1);
      });
      break;
    case 'settle': {
      const { grant, settlement, ranges } = command;
      writer.varint(grant);
      writer.u8(SETTLEMENTS[settlement.kind]);
      if ('dueMs' in settlement) writer.varint(settlement.dueMs);
      if ('reason' in settlement) writer.text(settlement.reason);
      if ('error' in settlement) writer.text(settlement.error);
      if ('worker' in settlement) writer.text(settlement.worker);
      if ('names' in settlement) writeNames(writer, settlement.names);
      writeRanges(writer, ranges);
      break;
    }
    case 'skip':
      writeRanges(writer, command.ranges);
      break;
    case 'lose':
      writer.hex(command.worker, WORKER_BYTES);
      break;
    case 'lot':
    case 'relayed':
      writer.varint(command.target);
      writer.varint(command.epoch);
      writer.varint(command.sequence);
      if (command.kind === 'lot') writeRanges(writer, command.ranges);
      break;
    case 'recall':
      writer.varint(command.target);
      writer.varint(command.epoch);
      break;
    case 'lost':
      writer.hex(command.worker, WORKER_BYTES);
      writeRanges(writer, command.ahead);
      break;
    case 'buried':
      writer.varint(command.target);
      writer.varint(command.epoch);
      writer.varint(command.sequence);
      writeRanges(writer, command.copies);
      break;
    case 'reopen':
      writer.text(command.to);
      writeRanges(writer, command.ranges);
      break;
    case 'adopt':
      writer.u8(command.isLast ? 1 : 0);
      writer.varint(command.dead.length);
      for (const { offset, timeMs, deliveries, share, copy, reason } of command.dead) {
        for (const number of [offset, timeMs, deliveries, share, copy.group, copy.offset]) writer.varint(number);
        writer.text(reason);
      }
      break;
    case 'forget':
      writer.varint(command.group);
      writer.varint(command.before);
      writeRanges(writer, command.ranges);
      break;
    case 'used':
      break;
    default:
      command satisfies never;
  }
  return writer.finish();
}

/** @throws UnsupportedEntry for anything that this version does not write. */
export function decodeQueueCommand(bytes: Uint8Array): QueueCommand {
  return readWhole(bytes, 'a command of a work queue', readCommand);
}

function readCommand(reader: ByteReader): QueueCommand {
  const kind = reader.u8();
  const queue = reader.text();
  switch (kind) {
    case KINDS.open:
      return { kind: 'open', queue, next: reader.varint() };
    case KINDS.close:
      return { kind: 'close', queue };
    case KINDS.take: {
      const worker = reader.hex(WORKER_BYTES);
      const perShare = reader.varint();
      const ranges = readRanges(reader, (range): WantedRange => {
        return { ...range, share: reader.varint(), after: reader.varint() - 1 };
      });
      return { kind: 'take', queue, worker, perShare, ranges };
    }
    case KINDS.settle: {
      const grant = reader.varint();
      const settlement = readSettlement(reader);
      return { kind: 'settle', queue, grant, settlement, ranges: readRanges(reader, (range) => range) };
    }
    case KINDS.skip:
      return { kind: 'skip', queue, ranges: readRanges(reader, (range) => range) };
    case KINDS.lose:
      return { kind: 'lose', queue, worker: reader.hex(WORKER_BYTES) };
    case KINDS.lot: {
      const place = { queue, target: reader.varint(), epoch: reader.varint(), sequence: reader.varint() };
      return { kind: 'lot', ...place, ranges: readRanges(reader, (range) => range) };
    }
    case KINDS.relayed:
      return { kind: 'relayed', queue, target: reader.varint(), epoch: reader.varint(), sequence: reader.varint() };
    case KINDS.recall:
      return { kind: 'recall', queue, target: reader.varint(), epoch: reader.varint() };
    case KINDS.lost:
      return { kind: 'lost', queue, worker: reader.hex(WORKER_BYTES), ahead: readRanges(reader, (range) => range) };
    case KINDS.buried: {
      const place = { queue, target: reader.varint(), epoch: reader.varint(), sequence: reader.varint() };
      return { kind: 'buried', ...place, copies: readRanges(reader, (range) => range) };
    }
    case KINDS.reopen:
      return { kind: 'reopen', queue, to: reader.text(), ranges: readRanges(reader, (range) => range) };
    case KINDS.adopt: {
      const isLast = reader.u8() === 1;
      const dead: Adopted[] = [];
      for (let left = reader.varint(); left > 0; left -= 1) {
        const [offset, timeMs] = [reader.varint(), reader.varint()];
        const [deliveries, share] = [reader.varint(), reader.varint()];
        const copy = { group: reader.varint(), offset: reader.varint() };
        dead.push({ offset, timeMs, deliveries, share, copy, reason: reader.text() });
      }
      return { kind: 'adopt', queue, isLast, dead };
    }
    case KINDS.forget: {
      const gone = { group: reader.varint(), before: reader.varint() };
      return { kind: 'forget', queue, ...gone, ranges: readRanges(reader, (range) => range) };
    }
    case KINDS.used:
      return { kind: 'used', queue };
    default:
      throw new UnsupportedEntry(`command ${kind} of a work queue`);
  }
}

function readSettlement(reader: ByteReader): Settlement {
  const kind = reader.u8();
  switch (kind) {
    case SETTLEMENTS.ack:
      return { kind: 'ack' };
    case SETTLEMENTS.retry:
      return { kind: 'retry', dueMs: reader.varint() };
    case SETTLEMENTS.reject:
      return { kind: 'reject', reason: reader.text() };
    case SETTLEMENTS.return:
      return { kind: 'return' };
    case SETTLEMENTS.postpone:
      return { kind: 'postpone', dueMs: reader.varint() };
    case SETTLEMENTS.fail:
      return { kind: 'fail', dueMs: reader.varint(), error: reader.text(), worker: reader.text() };
    case SETTLEMENTS.wait:
      return { kind: 'wait', dueMs: reader.varint(), error: reader.text(), worker: reader.text() };
    case SETTLEMENTS.await: {
      const [dueMs, error, worker] = [reader.varint(), reader.text(), reader.text()];
      return { kind: 'await', dueMs, error, worker, names: readNames(reader) };
    }
    case SETTLEMENTS.refuse:
      return { kind: 'refuse', reason: reader.text(), worker: reader.text() };
    default:
      throw new UnsupportedEntry(`settlement ${kind} of a work queue`);
  }
}

export function writeRanges<Range extends OffsetRange>(
  writer: ByteWriter,
  ranges: readonly Range[],
  writeMore: (range: Range) => void = () => undefined,
): void {
  writer.varint(ranges.length);
  for (const range of ranges) {
    writer.varint(range.first);
    writer.varint(range.last - range.first);
    writeMore(range);
  }
}

export function readRanges<Range extends OffsetRange>(
  reader: ByteReader,
  readMore: (range: OffsetRange) => Range,
): Range[] {
  const ranges: Range[] = [];
  // Grows as bytes are found, whatever the count says.
  for (let left = reader.varint(); left > 0; left -= 1) {
    const first = reader.varint();
    ranges.push(readMore({ first, last: first + reader.varint() }));
  }
  return ranges;
}
