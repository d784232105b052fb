/** `logdrive produce --name | --after`: enqueues the only record of the input as a job. */
import type { Client, EnqueueOptions } from '../../src/client/index.ts';
import { RECORD_BYTES_MAX } from '../../src/protocol/index.ts';
import type { Flags, Invocation } from '../cli/command.ts';
import { UsageError } from '../cli/exit.ts';
import { renderDocument } from '../cli/render.ts';
import { parseDurationMs } from '../cli/values.ts';
import { withoutByteOrderMark } from './byte-order-mark.ts';
import { type LineFormat, type LineRecord, LineRecords } from './line-records.ts';

export const JOB_FLAGS: Flags = {
  name: { kind: 'text', description: 'Enqueue one job with this name, unless the name is taken.', placeholder: 'NAME' },
  after: { kind: 'text', description: 'Enqueue one job that starts after this delay.', placeholder: 'DURATION' },
  replace: { kind: 'switch', description: 'Replace the job that has the name.' },
};

export interface JobPlan extends EnqueueOptions {
  readonly name: string | undefined;
}

/** Returns undefined if the flags ask for plain records. */
export function jobPlanOf(invocation: Invocation): JobPlan | undefined {
  const [name, after, replace] = [invocation.text('name'), invocation.text('after'), invocation.isOn('replace')];
  if (replace && name === undefined) throw new UsageError('--replace needs --name');
  if (name === undefined && after === undefined) return undefined;
  return { name, replace, afterMs: after === undefined ? 0 : parseDurationMs('--after', after) };
}

export async function enqueueInput(
  invocation: Invocation,
  client: Client,
  format: LineFormat,
  { name, ...options }: JobPlan,
): Promise<void> {
  const { process, terminal, output } = invocation;
  const topic = invocation.argument('topic');
  const record = await onlyRecordOf(format.isWhole ? process.stdin : withoutByteOrderMark(process.stdin), format);
  if (invocation.isOn('create')) await client.admin.ensureTopic({ name: topic, streams: true });
  const { id, isNew } = await client.topic(topic).enqueue({ ...record, name }, options);
  const text = isNew ? `Enqueued job ${id}.\n` : `Job ${id} has this name already; nothing was enqueued.\n`;
  terminal.out.writeText(renderDocument(output, { topic, id, isNew }, () => text));
}

async function onlyRecordOf(input: AsyncIterable<Buffer>, format: LineFormat): Promise<LineRecord> {
  let only: LineRecord | undefined;
  const sink = {
    enqueue: (record: LineRecord): boolean => {
      if (only !== undefined) throw new UsageError('a job is one record; use --whole for a value of several lines');
      // The bytes of a line are valid only during this call.
      only = structuredClone(record);
      return true;
    },
    drained: () => Promise.resolve(),
  };
  const onRejected = (error: Error): never => {
    throw error;
  };
  const lines = new LineRecords(sink, { format, recordBytesMax: RECORD_BYTES_MAX, onRejected });
  for await (const chunk of input) await lines.push(chunk);
  lines.end();
  if (only === undefined) throw new UsageError('standard input has no record for the job');
  return only;
}
