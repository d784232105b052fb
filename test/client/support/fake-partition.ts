/** Topics of the fake cluster: real batches in memory, with deduplication of producers. */
import {
  crc32cPortable,
  decodeRecords,
  LogError,
  type PartlyKnown,
  type ProducerTuple,
  patchBatch,
  readBatchHeader,
  withoutFirst,
} from '../../../src/protocol/index.ts';

export interface StoredBatch {
  readonly bytes: Uint8Array;
  readonly offset: number;
  readonly nextOffset: number;
  readonly appendTimeMs: number;
  readonly producer: ProducerTuple | undefined;
}

interface ProducerState {
  epoch: number;
  nextSequence: number;
  readonly window: { readonly sequence: number; readonly count: number; readonly offset: number }[];
}

interface FakeAppended {
  readonly offset: number | undefined;
  readonly duplicate: boolean;
  readonly partly?: PartlyKnown;
}

export class FakePartition {
  leader: string;
  term: number = 1;
  earliest: number = 0;
  /** Append time of the next batches, by the clock of the leader. */
  appendTimeMs: number = 1_700_000_000_000;
  readonly batches: StoredBatch[] = [];
  readonly producers: Map<string, ProducerState> = new Map();
  readonly replicas: readonly string[];

  constructor(leader: string, replicas: readonly string[]) {
    this.leader = leader;
    this.replicas = replicas;
  }

  get tail(): number {
    return this.batches.at(-1)?.nextOffset ?? 0;
  }

  /** Values of all records, in order, as text. */
  values(): string[] {
    const text = new TextDecoder();
    return this.batches.flatMap(({ bytes }) => decodeRecords(bytes).map(({ value }) => text.decode(value)));
  }

  /** Removes the last batches, as if they were not committed before a change of leader. */
  truncate(count: number): void {
    for (const { producer } of this.batches.splice(this.batches.length - count)) {
      const state = producer && this.producers.get(producer.id);
      if (state !== undefined) state.nextSequence = state.window.pop()!.sequence;
    }
  }

  /** Appends a batch, or recognises it as a duplicate. @throws LogError */
  append(sent: Uint8Array, producer: ProducerTuple | undefined): FakeAppended {
    let bytes = sent;
    let { recordCount } = readBatchHeader(bytes);
    let [sequence, knownCount] = [producer?.sequence ?? 0, 0];
    const state = producer && this.#state(producer);
    if (producer !== undefined && state !== undefined) {
      if (producer.epoch < state.epoch)
        throw new LogError('PRODUCER_FENCED', undefined, { details: { epoch: state.epoch } });
      const known = state.window.find((one) => one.sequence === sequence && one.count === recordCount);
      if (sequence > state.nextSequence) {
        const details = { expected: state.nextSequence, received: sequence };
        throw new LogError('SEQUENCE_GAP', undefined, { details });
      }
      knownCount = state.nextSequence - sequence;
      if (knownCount >= recordCount) return { offset: known?.offset, duplicate: true };
      if (knownCount > 0) bytes = withoutFirst(bytes, knownCount, crc32cPortable);
      recordCount -= knownCount;
      sequence += knownCount;
    }
    const offset = this.tail;
    const stored = new Uint8Array(bytes);
    patchBatch(stored, offset, this.term);
    this.batches.push({
      bytes: stored,
      offset,
      nextOffset: offset + recordCount,
      appendTimeMs: this.appendTimeMs,
      producer,
    });
    if (producer !== undefined && state !== undefined) {
      state.window.push({ sequence, count: recordCount, offset });
      if (state.window.length > 5) state.window.shift();
      state.nextSequence += recordCount;
    }
    if (knownCount > 0) return { offset: undefined, duplicate: false, partly: { knownCount, newOffset: offset } };
    return { offset, duplicate: false };
  }

  #state(producer: ProducerTuple): ProducerState {
    let state = this.producers.get(producer.id);
    if (state === undefined || producer.epoch > state.epoch) {
      state = { epoch: producer.epoch, nextSequence: 0, window: [] };
      this.producers.set(producer.id, state);
    }
    return state;
  }
}

export interface FakeTopic {
  readonly id: number;
  readonly name: string;
  readonly partitions: FakePartition[];
  streams?: true;
}
