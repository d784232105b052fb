/** What the iterators of a subscription need from it. */
import { LogError } from '../../protocol/index.ts';
import type { Platform } from '../connection/platform.ts';
import type { TimeSlicer } from '../waiting/time-slicer.ts';
import type { PartitionReader } from './partition-reader.ts';
import type { PassOver } from './undecodable.ts';

/** Records that a loop has taken from a reader. */
export interface Taken {
  readonly reader: PartitionReader;
  /** The reader's generation when they were taken. */
  readonly generation: number;
}

export interface RecordSource {
  readonly platform: Pick<Platform, 'clock' | 'timers'>;
  readonly slicer: TimeSlicer;
  /** Handles a record that the codec refuses. Without it, such a record fails the iteration. */
  readonly passOver: PassOver | undefined;
  /** Whether the reader's records may be delivered now. */
  mayDeliver(reader: PartitionReader): boolean;
  /** Returns the next reader that may deliver and is ready, round robin. */
  nextReader(isReady: (reader: PartitionReader) => boolean): PartitionReader | undefined;
  /**
   * Resolves with true when nextReader() would find one, and with false at the end of the iteration.
   * @throws the failure of the subscription.
   */
  untilReady(isReady: (reader: PartitionReader) => boolean): Promise<boolean>;
  /** Called when the application has read more records. */
  onChange(): void;
  /** Makes the iteration throw `error`. */
  fail(error: LogError): void;
  close(): Promise<void>;
}

/** Whether a seek or the end of reading has discarded the records. */
export function isDiscarded({ reader, generation }: Taken): boolean {
  return reader.generation !== generation;
}

const UNDECODABLE = new WeakSet<LogError>();

/** Adds the remedy to the error of a record that ends its subscription. */
export function withUndecodableRemedy({ code, message, details, cause }: LogError): LogError {
  const remedy = "To skip or park such records, subscribe with onUndecodable: 'skip' or { parkIn: topic }.";
  const error = new LogError(code, `${message.replace(/\.?$/, '.')} ${remedy}`, { details, cause });
  UNDECODABLE.add(error);
  return error;
}

/** Whether the error comes from withUndecodableRemedy(). Its details then name the record. */
export function isUndecodable(error: LogError): boolean {
  return UNDECODABLE.has(error);
}
