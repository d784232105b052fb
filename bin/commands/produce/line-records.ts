/**
 * Converts the lines of an input into records, checks their size, and passes them to a producer with backpressure.
 *
 * A line that is not a valid record, or is over the limit, is reported and skipped. All other lines are appended in
 * order.
 */
import { LogError } from '../../../src/client/index.ts';
import { LineSplitter } from './line-splitter.ts';

export interface LineRecord {
  readonly key?: Uint8Array | undefined;
  readonly value: Uint8Array;
  readonly headers?: readonly { readonly key: string; readonly value: Uint8Array }[];
  readonly timestamp?: number;
  readonly isNull?: boolean;
  readonly partition?: number;
  /** Set for the line of a record that was read. */
  readonly offset?: number;
}

/** The part of the client's producer that is used here. */
export interface RecordSink {
  /**
   * Copies the bytes of the record. If it returns false, the caller must wait for drained().
   * @throws LogError TOO_LARGE: the record is rejected.
   */
  enqueue(record: LineRecord, lineNumber: number): boolean;
  drained(): Promise<void>;
}

/** How lines are converted into records: see line-formats.ts. */
export interface LineFormat {
  /** Converts a line, which is only valid during the call; undefined for a blank line. @throws LogError INVALID */
  readonly recordOf: (line: Buffer, lineNumber: number) => LineRecord | undefined;
  /** Longer lines are rejected without being parsed. */
  readonly lineBytesMax: number;
  /** The whole input is one line. */
  readonly isWhole: boolean;
}

export interface LineRecordsOptions {
  readonly format: LineFormat;
  /** Maximum size of key, value and headers of one record. */
  readonly recordBytesMax: number;
  /** A line was skipped. `error.details` has the line number, and for TOO_LARGE the sizes. */
  readonly onRejected: (error: LogError) => void;
}

/** Totals so far. */
export interface LineCounts {
  /** Records passed to the producer. */
  records: number;
  /** Size of their keys and values. */
  recordBytes: number;
  /** Lines skipped. */
  rejected: number;
  /** Bytes read from the input. */
  inputBytes: number;
}

export class LineRecords {
  readonly counts: LineCounts = { records: 0, recordBytes: 0, rejected: 0, inputBytes: 0 };
  readonly #sink: RecordSink;
  readonly #options: LineRecordsOptions;
  readonly #splitter: LineSplitter;
  /** The producer's buffer is full. */
  #isFull = false;

  constructor(sink: RecordSink, options: LineRecordsOptions) {
    this.#sink = sink;
    this.#options = options;
    this.#splitter = new LineSplitter(
      {
        onLine: (line, lineNumber) => this.#onLine(line as Buffer, lineNumber),
        onOversized: (lineNumber, bytes) => this.#reject(lineNumber, this.#tooLarge(bytes)),
      },
      options.format,
    );
  }

  /**
   * Processes the next bytes of the input. Waits while the producer is full, so memory is limited to one more chunk.
   */
  async push(chunk: Buffer): Promise<void> {
    this.counts.inputBytes += chunk.length;
    this.#splitter.push(chunk);
    if (!this.#isFull) return;
    this.#isFull = false;
    await this.#sink.drained();
  }

  /** The node rejected a record because of its size after it was passed to the producer. */
  rejectSent(record: LineRecord, lineNumber: number, error: LogError): void {
    this.counts.records--;
    this.counts.recordBytes -= payloadBytes(record);
    this.#reject(lineNumber, error);
  }

  /** End of the input: a last line without \n is also a record. */
  end(): void {
    this.#splitter.end();
  }

  #onLine(line: Buffer, lineNumber: number): void {
    let record: LineRecord | undefined;
    try {
      record = this.#options.format.recordOf(line, lineNumber);
      if (record === undefined) return;
      const bytes = payloadBytes(record) + headerBytes(record);
      if (bytes > this.#options.recordBytesMax) throw this.#tooLarge(bytes);
      if (!this.#sink.enqueue(record, lineNumber)) this.#isFull = true;
    } catch (error) {
      // The node may have a lower limit than the one checked here. Only this line is affected.
      const isOfLine = LogError.is(error) && (error.code === 'TOO_LARGE' || record === undefined);
      if (!isOfLine) throw error;
      this.#reject(lineNumber, error);
      return;
    }
    this.counts.records++;
    this.counts.recordBytes += payloadBytes(record);
  }

  #tooLarge(actualBytes: number): LogError {
    const limitBytes = this.#options.recordBytesMax;
    return new LogError('TOO_LARGE', '', { details: { limitBytes, actualBytes } });
  }

  #reject(line: number, error: LogError): void {
    this.counts.rejected++;
    const { limitBytes, actualBytes } = error.details;
    const what =
      error.code === 'TOO_LARGE'
        ? `has ${actualBytes} bytes, over the limit of ${limitBytes}`
        : `is not a valid record: ${error.message}`;
    const details = { ...error.details, line };
    this.#options.onRejected(
      new LogError(
        error.code,
        `${this.#options.format.isWhole ? 'standard input' : `line ${line}`} ${what}; it is skipped`,
        { details },
      ),
    );
  }
}

function payloadBytes({ key, value }: LineRecord): number {
  return value.length + (key?.length ?? 0);
}

function headerBytes({ headers }: LineRecord): number {
  return headers?.reduce((sum, { key, value }) => sum + Buffer.byteLength(key) + value.length, 0) ?? 0;
}
