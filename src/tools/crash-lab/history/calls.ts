/** Calls with their results, and the batches they append. */
import type { Answer, Call, Note, Producer } from './history.ts';

export type CallOf<K extends Call['kind']> = Extract<Call, { kind: K }>;
export type AnswerOf<K extends Answer['kind']> = Extract<Answer, { kind: K }>;
export type Replica = Extract<Note, { kind: 'replica' }>;

/** A call with its answer, if it has one, and the lines at which it began and ended. */
export interface Done<C extends Call = Call> {
  readonly call: C;
  readonly beganLine: number;
  endedLine: number;
  answer: Answer | undefined;
}

/** One batch with all its attempts. */
export interface Batch {
  readonly client: string;
  readonly values: readonly string[];
  readonly producer: Producer | undefined;
  readonly order: number | undefined;
  readonly attempts: Done<CallOf<'append'>>[];
  /** The line of the first attempt that may have worked; if none may, of the first attempt. */
  beganLine: number;
  /** Whether every attempt ended with outcome 'none'. */
  isRefused: boolean;
  /** The line of the first ack. */
  ackedLine: number | undefined;
  /** The offset in the first ack that has one. */
  ackedOffset: number | undefined;
}
