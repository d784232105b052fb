/**
 * A history of one partition, arranged for the rules: batches with all their attempts, answered reads, and who received
 * which record where. Built in one pass; rules look things up here and never search.
 *
 * "Line" is the position of an event in the history, which is the checker's only clock.
 */
import type { Batch, CallOf, Done, Replica } from './calls.ts';
import type { Answer, Call, HistoryEvent, Note, Sighting } from './history.ts';
import { isCall } from './history.ts';
import { Keys } from './keys.ts';

/** Where records were seen: in a response, or in a replica at the end. */
interface Source {
  readonly line: number;
  /** The observer, such as 'reader c1' or 'replica n1'. */
  readonly who: string;
  readonly isReplica: boolean;
}

export interface Witness extends Sighting, Source {}

/** Two records at the same offset, or one record at two offsets. */
export interface Conflict {
  readonly first: Witness;
  readonly second: Witness;
}

export class PartitionView {
  readonly name: string;
  readonly batches: Batch[] = [];
  /** The batch and the position of each value. */
  readonly sent: Map<string, { readonly batch: Batch; readonly at: number }> = new Map();
  /** The first record seen at each offset. */
  readonly byOffset: Map<number, Witness> = new Map();
  /** The first sighting of each value. */
  readonly byValue: Map<string, Witness> = new Map();
  readonly conflicts: Conflict[] = [];
  readonly duplicates: Conflict[] = [];
  readonly damaged: Witness[] = [];
  /** All calls, in the order in which they began. */
  readonly calls: Done[] = [];
  /** The answered calls, in the order in which they ended. */
  readonly answered: Done[] = [];
  readonly replicas: Replica[] = [];
  readonly drained: { readonly client: string; readonly line: number }[] = [];
  readonly interruptedCatchUps: (Extract<Note, { kind: 'catchUpInterrupted' }> & { readonly line: number })[] = [];
  hasRetention = false;
  /** Undefined if the partition is not compacted. */
  compaction: { readonly dropsTombstones: boolean } | undefined;
  healedLine: number | undefined;
  /** The offset after the highest one that was read. */
  seenEnd = 0;
  #keys: Keys | undefined;

  constructor(name: string) {
    this.name = name;
  }

  /** The end of the longest replica; undefined if none was read at the end. */
  get finalTail(): number | undefined {
    return this.replicas.length === 0 ? undefined : Math.max(...this.replicas.map(({ tail }) => tail));
  }

  /** The keys of a compacted partition. Use it only when the view is complete. */
  get keys(): Keys {
    this.#keys ??= new Keys(this);
    return this.#keys;
  }

  /** Whether compaction may have removed the record at `offset` from a log that was read up to `end`. */
  mayLack(offset: number, end?: number): boolean {
    return this.compaction !== undefined && this.keys.mayBeGone(offset, end);
  }

  /** The offset of a batch's first record as it was read, or else as it was acknowledged. */
  offsetOf(batch: Batch): number | undefined {
    for (const [at, value] of batch.values.entries()) {
      const witness = this.byValue.get(value);
      if (witness !== undefined) return witness.offset - at;
    }
    return batch.ackedOffset;
  }

  witness(sighting: Sighting, source: Source): void {
    if (sighting.isDamaged === true) {
      this.damaged.push({ ...sighting, ...source });
      return;
    }
    const { offset, value } = sighting;
    const there = this.byOffset.get(offset);
    const elsewhere = this.byValue.get(value);
    // Most records were seen before at the same offset.
    if (there !== undefined && elsewhere?.offset === offset && isSame(there, sighting)) return;
    const witness = { ...sighting, ...source };
    if (there === undefined) this.byOffset.set(offset, witness);
    else if (!isSame(there, witness)) this.conflicts.push({ first: there, second: witness });
    if (elsewhere === undefined) this.byValue.set(value, witness);
    else if (elsewhere.offset !== offset) this.duplicates.push({ first: elsewhere, second: witness });
    this.seenEnd = Math.max(this.seenEnd, offset + 1);
  }

  /** Adds an attempt to its batch. @throws Error when different batches share values. */
  attempt(done: Done<CallOf<'append'>>): void {
    const { values, client, producer, order } = done.call;
    const known = this.sent.get(values[0]!)?.batch;
    if (known !== undefined && known.values.join('\n') === values.join('\n')) {
      known.attempts.push(done);
      return;
    }
    const fate = { isRefused: false, ackedLine: undefined, ackedOffset: undefined };
    const batch: Batch = { client, values, producer, order, attempts: [done], beganLine: done.beganLine, ...fate };
    for (const [at, value] of values.entries()) {
      if (this.sent.has(value)) throw new Error(`${value} of ${client} is used in two batches of ${this.name}`);
      this.sent.set(value, { batch, at });
    }
    this.batches.push(batch);
  }
}

/** The tail in a result, if it has one. */
export function tailOf(answer: Answer | undefined): number | undefined {
  return answer?.kind === 'records' || answer?.kind === 'tailIs' ? answer.tail : undefined;
}

/** The log start in a result, if it has one. */
export function logStartOf(answer: Answer | undefined): number | undefined {
  return answer !== undefined && 'earliest' in answer ? answer.earliest : undefined;
}

/** Compares times and terms only if both records have them. */
function isSame(a: Sighting, b: Sighting): boolean {
  const isEqual = (x: number | undefined, y: number | undefined): boolean =>
    x === undefined || y === undefined || x === y;
  return a.value === b.value && isEqual(a.time, b.time) && isEqual(a.term, b.term);
}

/** One view for each partition of the history. @throws Error when calls and answers do not match. */
export function viewsOf(history: readonly HistoryEvent[]): PartitionView[] {
  const views = new Map<string, PartitionView>();
  const open = new Map<number, Done | 'closed'>();
  const viewOf = (name: string): PartitionView => {
    const view = views.get(name) ?? new PartitionView(name);
    views.set(name, view);
    return view;
  };
  let healedLine: number | undefined;
  for (const [line, event] of history.entries()) {
    if (isCall(event)) {
      if (open.has(event.op)) throw new Error(`op ${event.op} begins twice`);
      const done: Done = { call: event, beganLine: line, endedLine: Number.POSITIVE_INFINITY, answer: undefined };
      open.set(event.op, done);
      const view = viewOf(event.partition);
      view.calls.push(done);
      if (event.kind === 'append') view.attempt(done as Done<CallOf<'append'>>);
    } else if ('op' in event) {
      const done = open.get(event.op);
      if (done === undefined || done === 'closed') throw new Error(`op ${event.op} ends without having begun`);
      checkAnswer(done.call, event);
      open.set(event.op, 'closed');
      close(viewOf(done.call.partition), done, event, line);
    } else if (event.kind === 'healed') healedLine ??= line;
    else take(viewOf(event.partition), event, line);
  }
  for (const view of views.values()) {
    view.healedLine = healedLine;
    for (const batch of view.batches) settle(batch);
  }
  return [...views.values()];
}

const ANSWERS: Readonly<Record<Call['kind'], readonly Answer['kind'][]>> = {
  append: ['acked', 'failed'],
  read: ['records', 'trimmed', 'failed'],
  tail: ['tailIs', 'failed'],
  trim: ['done', 'failed'],
  create: ['done', 'failed'],
  delete: ['done', 'failed'],
};

function checkAnswer(call: Call, answer: Answer): void {
  if (!ANSWERS[call.kind].includes(answer.kind)) throw new Error(`${answer.kind} is no answer to ${call.kind}`);
}

function close(view: PartitionView, done: Done, answer: Answer, line: number): void {
  done.endedLine = line;
  done.answer = answer;
  view.answered.push(done);
  if (answer.kind !== 'records') return;
  const who = `${done.call.client}${answer.node === undefined ? '' : ` on ${answer.node}`}`;
  const source = { line, who, isReplica: false };
  for (const record of answer.records) view.witness(record, source);
}

function take(view: PartitionView, note: Exclude<Note, { kind: 'healed' }>, line: number): void {
  if (note.kind === 'retention') view.hasRetention = true;
  else if (note.kind === 'compacted') view.compaction = note;
  else if (note.kind === 'catchUpInterrupted') view.interruptedCatchUps.push({ ...note, line });
  else if (note.kind === 'drained') view.drained.push({ client: note.client, line });
  else {
    view.replicas.push(note);
    const source = { line, who: `replica ${note.node}`, isReplica: true };
    for (const record of note.records) view.witness(record, source);
  }
}

/** Derives the outcome of a batch from its attempts. */
function settle(batch: Batch): void {
  const isNone = ({ answer }: Done): boolean => answer?.kind === 'failed' && answer.outcome === 'none';
  batch.isRefused = batch.attempts.every(isNone);
  // An attempt that definitely had no effect does not count as the start.
  batch.beganLine = (batch.attempts.find((attempt) => !isNone(attempt)) ?? batch.attempts[0]!).beganLine;
  const acks = batch.attempts.filter(({ answer }) => answer?.kind === 'acked');
  batch.ackedLine = acks.length === 0 ? undefined : Math.min(...acks.map(({ endedLine }) => endedLine));
  for (const { answer } of acks) {
    if (answer?.kind === 'acked' && answer.offset !== null) batch.ackedOffset ??= answer.offset;
  }
}
