/** Describes why a consumer does not advance in a partition, for the overview, the command line and the console. */
import { type GroupPartitionInfo, type GrowthWait, type PartitionFailure, PROJECTION_NOTE } from '../protocol/index.ts';
import { escapeControls } from './control-characters.ts';
import { shellWord } from './format.ts';

/** The result is one line without control characters, although the consumer has chosen parts of it. */
export function describeFailure(failure: PartitionFailure): string {
  const { offset, records, attempt, code, message, isStalled, target } = failure;
  const { lastOffset = offset, badOffset = lastOffset === offset ? offset : undefined } = records ?? {};
  const place = badOffset === undefined ? `offsets ${offset} to ${lastOffset}` : `offset ${badOffset}`;
  const what =
    isStalled === true
      ? `the commit at ${place} is stalled${target === undefined ? '' : ` at topic ${target}`}`
      : `attempt ${attempt} at ${place} failed`;
  return escapeControls(`${what} with ${code}${message === undefined ? '.' : `: ${message}`}`);
}

/** The sentences that tell an operator how to find the record that fails, and how to get past it. */
export function adviceOnFailure(row: Pick<GroupPartitionInfo, 'failure' | 'note'>): readonly string[] {
  if (row.failure === undefined) return [];
  const { records, message, isStalled, isFatal } = row.failure;
  if (isStalled === true) return [];
  // In JavaScript, only a record that cannot be decoded is fatal, and its error has no further cause to show.
  const isMute = message === undefined && !(isFatal === true && records?.badOffset !== undefined);
  return [
    ...(isMute ? ['To see the message, pass reportMessages to run(), or report_messages in Python.'] : []),
    ...(records?.badOffset === undefined ? ['To find the record, set maxRecords or max_records to 1.'] : []),
    isOfProjection(row)
      ? 'Fix the handler, or make it ignore the record: docs/reference/client/groups.md#projections.'
      : 'Fix the handler, or set bad records aside: docs/client-reference.md#giving-up-on-a-record.',
  ];
}

/** Whether a projection has saved the position, so that moving it has no effect. */
export function isOfProjection({ note }: Pick<GroupPartitionInfo, 'note'>): boolean {
  return note === PROJECTION_NOTE;
}

/** The command that skips a failing batch. A batch of several records has none, because it would skip good ones too. */
export function skipCommandOf(group: string, row: GroupPartitionInfo): string | undefined {
  const { topic, partition, failure } = row;
  if (failure?.records?.count !== 1 || failure.isStalled === true || isOfProjection(row)) return undefined;
  const to = failure.records.lastOffset + 1;
  return `logdrive group reset ${shellWord(group)} -t ${topic} -p ${partition} --to ${to}`;
}

/** The predicate of a sentence about an added partition. */
export function describeGrowthWait({ partition, offset }: GrowthWait): string {
  const until =
    offset === undefined
      ? 'the cluster has stored the tails of the earlier partitions, which needs all their leaders'
      : `partition ${partition} is handled up to offset ${offset}`;
  return `was added later. To keep the order of each key, it waits until ${until}.`;
}
