/**
 * APPEND and ACK by hand: a small client needs both for each record, and rows take half as much time again. Only the
 * fields that nearly every message has are here. The others, and each new one, go through their rows. A test compares
 * the bytes of both ways.
 */
import { memoized } from './memoized.ts';
import type { AckMessage, AppendMessage, Message, ProducerTuple } from './messages.ts';
import { aboveZero, bytesOfId, checkedTopic, idOfBytes, topicOf } from './values.ts';
import type { CheckedReader, CheckedWriter, Part, WireMessage } from './wire.ts';

export interface ByHand<M extends Message> {
  /** The fields that are written and read by hand. */
  readonly members: readonly string[];
  /** Writes the members whose numbers are below those of the other fields. */
  write(writer: CheckedWriter, message: M): void;
  /** Writes the members whose numbers are above those of the other fields. */
  writeLast?(writer: CheckedWriter, message: M): void;
  /** Whether any other field is set. Most messages have none, and then skip those rows. */
  hasOthers(message: M): boolean;
  /** @param others Has the rows of the other fields. */
  read(reader: CheckedReader, others: WireMessage): M;
}

type Writable<T> = { -readonly [Name in keyof T]: T[Name] };

const NO_TOPIC = { name: '' };
const bytesOfProducerId = memoized(bytesOfId);

const PRODUCER: Part<ProducerTuple> = {
  write(writer, { id, epoch, sequence }) {
    writer.tag(0x0a).bytes(bytesOfProducerId(id));
    if (epoch !== 0) writer.tag(0x10).uint32(epoch);
    if (sequence !== 0) writer.tag(0x18).uint64(sequence);
  },
  read(reader) {
    let id: Uint8Array | undefined;
    let epoch = 0;
    let sequence = 0;
    while (reader.pos < reader.len) {
      const tag = reader.tag();
      if (tag === 0x0a) id = reader.bytes();
      else if (tag === 0x10) epoch = reader.uint32();
      else if (tag === 0x18) sequence = reader.uint64();
      else reader.skipField(tag);
    }
    return { id: idOfBytes(id), epoch, sequence };
  },
};

const append: ByHand<AppendMessage> = {
  members: ['requestId', 'topic', 'partition', 'producer', 'redirect', 'timeoutMs', 'placedBy', 'isCompared'],
  hasOthers: (message) =>
    (message.appendTimes ??
      message.ifVersion ??
      message.ifVersions ??
      message.ifEtags ??
      message.isAnywhere ??
      message.mirrorEpoch ??
      message.job ??
      message.isJobList ??
      message.plainBytes) !== undefined,
  write(writer, { requestId, topic, partition, producer, redirect, timeoutMs }) {
    const { name, id } = checkedTopic(topic);
    if (requestId !== 0) writer.tag(0x08).uint64(requestId);
    if (name !== undefined) writer.tag(0x12).string(name);
    if (id !== undefined) writer.tag(0x18).uint64(id);
    if (partition !== 0) writer.tag(0x20).uint32(partition);
    if (producer !== undefined) {
      writer.tag(0x2a).fork();
      PRODUCER.write(writer, producer);
      writer.ldelim();
    }
    if (redirect) writer.tag(0x30).bool(true);
    if (timeoutMs !== undefined) writer.tag(0x38).uint32(aboveZero(timeoutMs, 'timeoutMs'));
  },
  writeLast(writer, { placedBy, isCompared }) {
    if (placedBy !== undefined) writer.tag(0x78).uint32(aboveZero(placedBy, 'placedBy'));
    if (isCompared) writer.uint32(0x80).bool(true);
  },
  read(reader, others) {
    const message: Writable<AppendMessage> = {
      kind: 'append',
      requestId: 0,
      topic: NO_TOPIC,
      partition: 0,
      producer: undefined,
      redirect: false,
      timeoutMs: undefined,
      placedBy: undefined,
      isCompared: undefined,
    };
    let name = '';
    let id = 0;
    let hasOthers = false;
    while (reader.pos < reader.len) {
      const tag = reader.tag();
      if (tag === 0x08) message.requestId = reader.uint64();
      else if (tag === 0x12) name = reader.string();
      else if (tag === 0x18) id = reader.uint64();
      else if (tag === 0x20) message.partition = reader.uint32();
      else if (tag === 0x2a) message.producer = reader.within(PRODUCER);
      else if (tag === 0x30) message.redirect = reader.bool();
      else if (tag === 0x38) message.timeoutMs = reader.uint32() || undefined;
      else if (tag === 0x78) message.placedBy = reader.uint32() || undefined;
      else if (tag === 0x80) message.isCompared = reader.bool() || undefined;
      else {
        others.readField(reader, tag, message);
        hasOthers = true;
      }
    }
    message.topic = topicOf(name || undefined, id || undefined);
    return hasOthers ? others.complete(message) : message;
  },
};

const ack: ByHand<AckMessage> = {
  members: ['requestId', 'topicId', 'partition', 'baseOffset', 'recordCount', 'term', 'appendTimeMs', 'duplicate'],
  hasOthers: ({ partly, throttleMs, dueMs, jobId, jobs, timeline }) =>
    (partly ?? throttleMs ?? dueMs ?? jobId ?? jobs ?? timeline) !== undefined,
  write(writer, { requestId, topicId, partition, baseOffset, recordCount, term, appendTimeMs, duplicate }) {
    if (requestId !== 0) writer.tag(0x08).uint64(requestId);
    if (topicId !== 0) writer.tag(0x10).uint64(topicId);
    if (partition !== 0) writer.tag(0x18).uint32(partition);
    if (baseOffset) writer.tag(0x20).uint64(baseOffset);
    if (recordCount !== 0) writer.tag(0x28).uint32(recordCount);
    if (term !== 0) writer.tag(0x30).uint64(term);
    if (appendTimeMs !== 0) writer.tag(0x38).uint64(appendTimeMs);
    if (duplicate) writer.tag(0x40).bool(true);
    if (baseOffset === undefined) writer.tag(0x48).bool(true);
  },
  read(reader, others) {
    const message: Writable<AckMessage> = {
      kind: 'ack',
      requestId: 0,
      topicId: 0,
      partition: 0,
      baseOffset: 0,
      recordCount: 0,
      term: 0,
      appendTimeMs: 0,
      duplicate: false,
    };
    let isOffsetUnknown = false;
    let hasOthers = false;
    while (reader.pos < reader.len) {
      const tag = reader.tag();
      if (tag === 0x08) message.requestId = reader.uint64();
      else if (tag === 0x10) message.topicId = reader.uint64();
      else if (tag === 0x18) message.partition = reader.uint32();
      else if (tag === 0x20) message.baseOffset = reader.uint64();
      else if (tag === 0x28) message.recordCount = reader.uint32();
      else if (tag === 0x30) message.term = reader.uint64();
      else if (tag === 0x38) message.appendTimeMs = reader.uint64();
      else if (tag === 0x40) message.duplicate = reader.bool();
      else if (tag === 0x48) isOffsetUnknown = reader.bool();
      else {
        others.readField(reader, tag, message);
        hasOthers = true;
      }
    }
    if (isOffsetUnknown) message.baseOffset = undefined;
    return hasOthers ? others.complete(message) : message;
  },
};

export const BY_HAND: { readonly append: ByHand<AppendMessage>; readonly ack: ByHand<AckMessage> } = { append, ack };
