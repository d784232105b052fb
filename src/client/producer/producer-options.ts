/** The options of topic.producer(), with defaults and checks. A test compares them with docs/reference/client. */
import {
  BATCH_BYTES_MAX,
  BATCH_RECORDS_MAX,
  LogError,
  PRODUCER_WINDOW_BATCHES,
  textProblem,
} from '../../protocol/index.ts';
import { checkOptions, integer, number, type OptionNames } from '../connection/options.ts';
import type { Compress, Compression, Platform } from '../connection/platform.ts';

export interface ProducerOptions {
  /**
   * A producer name, 1 to 200 characters, for fencing and for deduplication across restarts; needs `epoch`. Default: a
   * random id, which prevents duplicates as long as this producer exists.
   */
  readonly id?: string;
  /**
   * The fencing epoch, 0 to 4,000,000,000; needs `id`. A higher epoch fences all lower ones of the same id. The
   * producer can increment it when it continues after a failure, so leave gaps between your epochs.
   */
  readonly epoch?: number;
  /**
   * Declares that the producer sends the input of an earlier run with this `id` and `epoch` again, from the beginning.
   * The records that are already stored are skipped. Without it, a used epoch is refused. Default: false.
   */
  readonly replay?: boolean;
  /** How long a batch waits for more records. With 0, it waits only while batches are in flight. Default: 0. */
  readonly lingerMs?: number;
  /** The maximum number of records per batch. Default: 10000. */
  readonly maxBatchRecords?: number;
  /** The maximum size of a batch. A larger record gets its own batch. Default: 1 MiB. */
  readonly maxBatchBytes?: number;
  /** The maximum number of batches in flight per partition, from 1 to 5. Default: 5. */
  readonly maxInFlight?: number;
  /** The size of unacknowledged records above which `onFull` applies. Default: 32 MiB. */
  readonly maxBufferedBytes?: number;
  /** Whether send() waits or fails with OVERLOADED while the buffer is full. Default: `'wait'`. */
  readonly onFull?: 'wait' | 'reject';
  /**
   * Calls resume() when a record is sent after a failure has stopped the producer. Failed records are not sent again,
   * so later ones can be stored without them. Not with `id`. Default: false.
   */
  readonly autoResume?: boolean;
  /** Compresses batches from 1 KiB on. Not in browsers. Default: `'none'`. */
  readonly compression?: 'none' | 'gzip' | 'zstd';
}

export const PRODUCER_DEFAULTS: Required<Omit<ProducerOptions, 'id' | 'epoch'>> = {
  replay: false,
  lingerMs: 0,
  // Large batches need less processor time for each record. maxBatchBytes is usually reached first.
  maxBatchRecords: 10_000,
  maxBatchBytes: 1024 * 1024,
  maxInFlight: 5,
  maxBufferedBytes: 32 * 1024 * 1024,
  onFull: 'wait',
  autoResume: false,
  compression: 'none',
};

const PRODUCER_OPTIONS: OptionNames<ProducerOptions> = {
  id: true,
  epoch: true,
  replay: true,
  lingerMs: true,
  maxBatchRecords: true,
  maxBatchBytes: true,
  maxInFlight: true,
  maxBufferedBytes: true,
  onFull: true,
  autoResume: true,
  compression: true,
};

export interface ProducerSettings {
  readonly id: string | undefined;
  readonly epoch: number;
  readonly replay: boolean;
  readonly lingerMs: number;
  readonly maxBatchRecords: number;
  readonly maxBatchBytes: number;
  readonly maxInFlight: number;
  readonly maxBufferedBytes: number;
  readonly onFull: 'wait' | 'reject';
  readonly autoResume: boolean;
  readonly compress: Compress | undefined;
}

/** The limit is below 2^32, so that the producer can increment the epoch. */
const EPOCH_MAX = 4_000_000_000;
const ID_BYTES = 16;
const ID_CHARS_MAX = 200;
const LINGER_MS_MAX = 60_000;
const BATCH_BYTES_MIN = 1024;
const BUFFERED_BYTES_MAX = 1024 * 1024 * 1024;

export function producerSettings(options: ProducerOptions, codecs?: Compression): ProducerSettings {
  checkOptions('producer()', options, PRODUCER_OPTIONS);
  const { id, epoch } = options;
  if ((id === undefined) !== (epoch === undefined)) {
    // An id alone would start at epoch 0 again after a restart, which the earlier run has already used.
    throw new LogError('INVALID', 'A producer takes id and epoch together, or neither.');
  }
  if (id !== undefined && (typeof id !== 'string' || id === '' || id.length > ID_CHARS_MAX)) {
    throw new LogError('INVALID', `A producer id must be a string of 1 to ${ID_CHARS_MAX} characters.`);
  }
  // Two names that differ only in lone surrogates would have the same id.
  const problem = textProblem(id ?? '');
  if (problem !== undefined) throw new LogError('INVALID', `The id of a producer ${problem}.`);
  const replay = options.replay ?? PRODUCER_DEFAULTS.replay;
  if (typeof replay !== 'boolean') throw new LogError('INVALID', 'replay is true or false.');
  if (replay && id === undefined) throw new LogError('INVALID', 'A producer with replay: true needs id and epoch.');
  const onFull = options.onFull ?? PRODUCER_DEFAULTS.onFull;
  if (onFull !== 'wait' && onFull !== 'reject') throw new LogError('INVALID', "onFull is 'wait' or 'reject'.");
  const autoResume = options.autoResume ?? PRODUCER_DEFAULTS.autoResume;
  if (typeof autoResume !== 'boolean') throw new LogError('INVALID', 'autoResume is true or false.');
  if (autoResume && id !== undefined) {
    throw new LogError('INVALID', 'A producer with an id cannot have autoResume. Call resume() after a failure.');
  }
  const { maxBatchRecords, maxBatchBytes, maxInFlight, maxBufferedBytes } = PRODUCER_DEFAULTS;
  return {
    id,
    epoch: integer('epoch', epoch ?? 0, 0, EPOCH_MAX),
    replay,
    lingerMs: number('lingerMs', options.lingerMs ?? PRODUCER_DEFAULTS.lingerMs, 0, LINGER_MS_MAX),
    maxBatchRecords: integer('maxBatchRecords', options.maxBatchRecords ?? maxBatchRecords, 1, BATCH_RECORDS_MAX),
    maxBatchBytes: integer('maxBatchBytes', options.maxBatchBytes ?? maxBatchBytes, BATCH_BYTES_MIN, BATCH_BYTES_MAX),
    maxInFlight: integer('maxInFlight', options.maxInFlight ?? maxInFlight, 1, PRODUCER_WINDOW_BATCHES),
    maxBufferedBytes: integer(
      'maxBufferedBytes',
      options.maxBufferedBytes ?? maxBufferedBytes,
      BATCH_BYTES_MIN,
      BUFFERED_BYTES_MAX,
    ),
    onFull,
    autoResume,
    compress: compressorOf(options.compression ?? PRODUCER_DEFAULTS.compression, codecs),
  };
}

function compressorOf(name: unknown, codecs: Compression | undefined): Compress | undefined {
  if (name === 'none') return undefined;
  if (name !== 'gzip' && name !== 'zstd') throw new LogError('INVALID', "compression is 'none', 'gzip' or 'zstd'.");
  if (codecs !== undefined) return codecs[name];
  throw new LogError('UNSUPPORTED', `This runtime lacks the compression '${name}'. Use 'none'.`);
}

/** The id in the protocol, in hex: 16 random bytes, or the first 16 of the SHA-256 of the given name. */
export async function producerIdOf(id: string | undefined, platform: Platform): Promise<string> {
  if (id === undefined) return randomProducerId(platform);
  const digest = await platform.sha256(new TextEncoder().encode(id));
  return hex(digest.subarray(0, ID_BYTES));
}

/** The time is mixed in, because clones of a memory snapshot may share the state of their random generator. */
export function randomProducerId({ random, clock, crc32c }: Platform): string {
  const time = crc32c(new Uint8Array(Float64Array.of(clock.nowMs(), clock.monotonicMs()).buffer));
  return hex(random.bytes(ID_BYTES).map((byte, at) => byte ^ (time >>> (8 * (at % 4)))));
}

function hex(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += byte.toString(16).padStart(2, '0');
  return text;
}
