/**
 * `logdrive produce`: appends each line of stdin as one record, or the whole of stdin as one record. The producer of
 * the client library handles batches, retries, order and duplicates.
 *
 * A line over the limit is skipped and reported with its number; the exit code is then 2. After an interrupt the
 * complete lines that were read so far are still appended.
 */
import { countOf, formatBytes, groupDigits } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import type { Ack, Client, LogError, Producer, ProducerOptions, TopicInfo } from '../../../src/client/index.ts';
import { RECORD_BYTES_MAX } from '../../../src/protocol/index.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../../cli/command.ts';
import { EXIT_INTERRUPTED, EXIT_USAGE, ExitError, errorDocument, errorLines } from '../../cli/exit.ts';
import { withClient } from '../../cli/open-client.ts';
import { formatRate, renderDocument } from '../../cli/render.ts';
import { onStopSignal } from '../../cli/signals.ts';
import { parseCount, parseHeader, unescapeBytes } from '../../cli/values.ts';
import { withoutByteOrderMark } from './byte-order-mark.ts';
import { enqueueInput, JOB_FLAGS, jobPlanOf } from './enqueue.ts';
import { FailFastProducer } from './fail-fast-producer.ts';
import { FILE_READ_BYTES, type Input, openInput } from './input.ts';
import {
  jsonFormat,
  refusingKeptValues,
  requiringKeys,
  requiringMarks,
  textFormat,
  withNullForEmpty,
} from './line-formats.ts';
import { type LineCounts, type LineFormat, LineRecords } from './line-records.ts';

/** The batch limit exceeds the producer's default, so that batches of short lines also reach the maximum size. */
const BATCH_RECORDS = 20_000;
/** How long a batch waits for the next part of a large file. Full batches need fewer requests and flushes. */
const FILE_LINGER_MS = 20;
const PROGRESS_PERIOD_MS = 200;
/** Number of skipped lines that are reported one by one. */
const REPORTED_LINES_MAX = 20;

export const produce: Command = {
  flags: {
    ...CLIENT_FLAGS,
    'key-separator': {
      kind: 'text',
      short: 'k',
      description: 'Text between key and value in each line; may contain \\t and \\xHH.',
      placeholder: 'SEP',
    },
    header: {
      kind: 'list',
      short: 'H',
      description: "Header for every record; also accepts 'NAME: VALUE'. Repeatable.",
      placeholder: 'NAME=VALUE',
    },
    partition: {
      kind: 'text',
      short: 'p',
      description: 'Append to this partition. Default: chosen by key; records without a key are distributed.',
      placeholder: 'N',
    },
    crlf: {
      kind: 'switch',
      description: 'Remove the CR of lines that end with CR LF. Default: on; --no-crlf keeps it.',
    },
    json: { kind: 'switch', description: 'Each line is a JSON record as printed by consume --json.' },
    'null-empty': {
      kind: 'switch',
      short: 'Z',
      description: 'Store an empty value as null, which deletes its key in a compacted topic.',
    },
    whole: { kind: 'switch', description: 'Append all of stdin as one record.' },
    create: { kind: 'switch', description: 'Create the topic if it does not exist.' },
    compression: {
      kind: 'text',
      description: 'Compress the batches with gzip or zstd. Default: none.',
      placeholder: 'CODEC',
    },
    ...JOB_FLAGS,
  },
  examples: [
    ['$0 produce orders --create -k : < orders.txt', 'for lines such as 4711:{"item":1}'],
    ['$0 produce mails --name order-7 --after 1d --replace < mail.txt', 'set or move a reminder'],
    ['$0 produce mails --key ada --name welcome --priority 5 < mail.txt', 'enqueue an urgent job of a customer'],
  ],
  run: async (invocation) => {
    // The flags are parsed before connecting, because an invalid flag must fail at once.
    const given = planOf(invocation);
    const plan = invocation.isOn('null-empty') ? { ...given, format: withNullForEmpty(given.format) } : given;
    const job = jobPlanOf(invocation);
    const compression = compressionOf(invocation);
    if (job !== undefined && compression !== 'none') {
      throw new UsageError('--compression cannot be combined with the flags of a job');
    }
    await withClient(invocation, (client) =>
      job === undefined
        ? runProduce(invocation, client, plan, compression)
        : enqueueInput(invocation, client, plan.format, job),
    );
  },
};

/** The document that `--output json` prints at the end. */
interface Summary {
  readonly topic: string;
  /** Number of acknowledged records. */
  readonly records: number;
  /** Size of their keys and values. */
  readonly bytes: number;
  /** Number of skipped lines. */
  readonly rejected: number;
  /** The offsets are undefined if nothing was appended, or if the topic has several partitions. */
  readonly firstOffset: number | undefined;
  readonly lastOffset: number | undefined;
  readonly elapsedMs: number;
}

interface Plan {
  readonly format: LineFormat;
  readonly partition: number | undefined;
}

type Codec = NonNullable<ProducerOptions['compression']>;

function compressionOf(invocation: Invocation): Codec {
  const name = invocation.text('compression') ?? 'none';
  if (name === 'none' || name === 'gzip' || name === 'zstd') return name;
  throw new UsageError(`--compression must be none, gzip or zstd, not '${name}'`);
}

function planOf(invocation: Invocation): Plan {
  const [separator, partitionText] = [invocation.text('key-separator'), invocation.text('partition')];
  const isJson = invocation.isOn('json');
  const isWhole = invocation.isOn('whole');
  if (isWhole && (invocation.isOn('crlf') || isJson))
    throw new UsageError('--whole cannot be combined with --json or --crlf');
  if (isJson && separator !== undefined) throw new UsageError('--json cannot be combined with --key-separator');
  const partition = partitionText === undefined ? undefined : parseCount('--partition', partitionText);
  const headers = invocation.list('header').map((text) => {
    const { key, value } = parseHeader(text);
    return { key, value: Buffer.from(value) };
  });
  const report = (what: string): void => invocation.terminal.info(`logdrive: ${what}`);
  if (isJson) {
    const onSeconds = (lineNumber: number): void =>
      report(`line ${lineNumber} has a timestamp before 1974; timestamps are in ms, and this one may be in seconds`);
    return { format: jsonFormat({ headers, partition, recordBytesMax: RECORD_BYTES_MAX, onSeconds }), partition };
  }
  const format = textFormat({
    keySeparator: separator === undefined ? undefined : unescapeBytes(separator),
    headers,
    partition,
    isCrlf: !isWhole && invocation.given().crlf !== false,
    isWhole,
    recordBytesMax: RECORD_BYTES_MAX,
    onCarriageReturn: () =>
      report("the first line has a CR inside, which is kept; if lines end with it, use tr '\\r' '\\n'"),
    onCompressed: (advice) =>
      invocation.terminal.caution(`logdrive: the records will be meaningless, because ${advice}`),
    onNoKey: (lineNumber) =>
      report(`line ${lineNumber} has no '${separator}' (--key-separator); such lines become records without a key`),
  });
  return { format, partition };
}

async function runProduce(invocation: Invocation, client: Client, plan: Plan, compression: Codec): Promise<void> {
  const { process } = invocation;
  const begunMs = performance.now();
  const topic = await openTopic(client, invocation.argument('topic'), invocation.isOn('create'));
  const stdin = openInput(process.stdin);
  const lingerMs = (stdin.sizeBytes ?? 0) > FILE_READ_BYTES ? FILE_LINGER_MS : 0;
  const producer = client.topic(topic.name).producer({ maxBatchRecords: BATCH_RECORDS, lingerMs, compression });
  const records = new FailFastProducer(producer, topic.streams === true, {
    onRejected: (record, line, error) => lines.rejectSent(record, line, error),
    onFailure: (error) => stdin.abort(error as Error),
  });
  const lines = new LineRecords(records, {
    format: topic.compaction === undefined ? plan.format : compactedFormatOf(invocation, plan.format, topic),
    recordBytesMax: RECORD_BYTES_MAX,
    onRejected: (error) => reportRejected(invocation, lines.counts, error),
  });
  const input = plan.format.isWhole ? stdin : { ...stdin, chunks: withoutByteOrderMark(stdin.chunks) };
  const isInterrupted = await appendAll(input, lines, records, producer, invocation);
  const isOnePartition = plan.partition !== undefined || topic.partitions.length === 1;
  const summary: Summary = {
    topic: topic.name,
    records: lines.counts.records,
    bytes: lines.counts.recordBytes,
    rejected: lines.counts.rejected,
    firstOffset: isOnePartition ? records.firstOffset : undefined,
    lastOffset: isOnePartition ? producer.lastAck?.offset : undefined,
    elapsedMs: Math.round(performance.now() - begunMs),
  };
  invocation.terminal.out.writeText(renderDocument(invocation.output, summary, () => describeSummary(summary)));
  if (isInterrupted) throw new ExitError(EXIT_INTERRUPTED);
  if (summary.rejected > 0) throw new ExitError(EXIT_USAGE);
}

function compactedFormatOf(invocation: Invocation, format: LineFormat, topic: TopicInfo): LineFormat {
  if (invocation.text('key-separator') !== undefined) return requiringMarks(requiringKeys(format));
  // If no line can have a key, the first one ends the command.
  if (!invocation.isOn('json')) return format;
  const storable = topic.compactionOptions?.keepsEmpty === true ? format : refusingKeptValues(format);
  return requiringMarks(requiringKeys(storable));
}

/** @throws LogError TOPIC_NOT_FOUND, unless --create is set. */
async function openTopic(client: Client, name: string, mayCreate: boolean): Promise<TopicInfo> {
  return mayCreate ? client.admin.ensureTopic({ name }) : client.admin.describeTopic(name);
}

/** Appends the input and waits for all acknowledgements. @returns true if an interrupt ended the input early. */
async function appendAll(
  input: Input,
  lines: LineRecords,
  records: FailFastProducer,
  producer: Producer<Uint8Array>,
  invocation: Invocation,
): Promise<boolean> {
  const { terminal } = invocation;
  try {
    const isInterrupted = await feed(input, lines, invocation);
    await records.flush();
    return isInterrupted;
  } catch (error) {
    // After a failure the producer rejects further records. flush() throws the original error.
    const first = await records.flush().then(
      () => error,
      (failure: unknown) => failure,
    );
    if (lines.counts.records > 0) {
      const read = countOf(lines.counts.records, 'record');
      terminal.warn(`logdrive: ${read} read; ${describeLast(producer.lastAck)}.`);
    }
    throw first;
  } finally {
    terminal.clearProgress();
  }
}

function describeLast(last: Ack | undefined): string {
  if (last === undefined) return 'none is acknowledged';
  return `the last acknowledged one has offset ${last.offset} in partition ${last.partition}`;
}

/** Reads stdin until its end or an interrupt. @returns true if it was interrupted. */
async function feed(
  { chunks, sizeBytes, abort }: Input,
  lines: LineRecords,
  { terminal, process }: Invocation,
): Promise<boolean> {
  const begunMs = performance.now();
  let shownMs = begunMs;
  let isInterrupted = false;
  const offSignals = onStopSignal(process, () => {
    isInterrupted = true;
    abort();
  });
  try {
    for await (const chunk of chunks) {
      await lines.push(chunk);
      const nowMs = performance.now();
      if (!terminal.showsProgress || nowMs - shownMs < PROGRESS_PERIOD_MS) continue;
      shownMs = nowMs;
      terminal.progress(describeProgress(lines.counts, sizeBytes, nowMs - begunMs));
    }
    lines.end();
  } catch (error) {
    // Aborting the input makes the loop throw. An incomplete last line is not appended.
    if (!isInterrupted) throw error;
  } finally {
    offSignals();
  }
  return isInterrupted;
}

function describeProgress(counts: LineCounts, sizeBytes: number | undefined, elapsedMs: number): string {
  const share = sizeBytes === undefined ? '' : `, ${Math.floor((counts.inputBytes / sizeBytes) * 100)} %`;
  return `${groupDigits(counts.records)} records, ${formatRate(counts.inputBytes, elapsedMs)}${share}`;
}

function describeSummary(summary: Summary): string {
  const { records, bytes, rejected, firstOffset, lastOffset, elapsedMs } = summary;
  const where = firstOffset === undefined ? '' : ` at offsets ${groupDigits(firstOffset)}..${groupDigits(lastOffset!)}`;
  const skipped = rejected === 0 ? '' : `; skipped ${countOf(rejected, 'line')}`;
  const took = `in ${(elapsedMs / 1e3).toFixed(1)} s, ${formatRate(bytes, elapsedMs)}`;
  return `${countOf(records, 'record')} (${formatBytes(bytes)}) to ${summary.topic}${where} ${took}${skipped}\n`;
}

function reportRejected({ terminal, output }: Invocation, counts: LineCounts, error: LogError): void {
  if (counts.rejected > REPORTED_LINES_MAX) return;
  terminal.warn(output === 'table' ? errorLines(error)[0]! : JSON.stringify(errorDocument(error)));
  if (counts.rejected === REPORTED_LINES_MAX) terminal.warn('logdrive: further skipped lines are only counted');
}
