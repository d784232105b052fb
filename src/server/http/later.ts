/** POST /v1/topics/{t}/records?deliverAfterMs= or ?deliverAtMs=: a record, or a batch, that waits until it is due. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Delay } from '../../api/index.ts';
import { type Fields, LATER_MS_MAX, LogError, laterId, type NewRecord } from '../../protocol/index.ts';
import { type AppendDependencies, appendBatch, checkRecord, encode, recordsOfJson } from './append.ts';
import { type AppendTarget, Placement } from './placement.ts';
import { numberOf, timeParameter } from './values.ts';

export interface AcceptedLater {
  readonly topic: string;
  readonly partition: number;
  /** The id to use in DELETE /v1/topics/{t}/later/{id}. */
  readonly id: string;
  readonly dueMs: number;
  readonly count: number;
}

/** The numbers from 1 to 99,999,999, which are a delay or a date such as 20270115 rather than a time. */
const TOO_SMALL_FOR_A_TIME = /^0*[1-9]\d{0,7}$/;

/** The requested delay; undefined if the records are not delayed. @throws LogError INVALID */
export function whenOf({ deliverAfterMs, deliverAtMs }: Fields): Delay | undefined {
  if (deliverAfterMs === undefined && deliverAtMs === undefined) return undefined;
  if (deliverAfterMs !== undefined && deliverAtMs !== undefined) {
    throw new LogError('INVALID', 'deliverAfterMs and deliverAtMs cannot be combined');
  }
  const delayMs = numberOf(deliverAfterMs, 'deliverAfterMs', 0);
  if (delayMs > LATER_MS_MAX) throw new LogError('INVALID', `deliverAfterMs is at most ${LATER_MS_MAX}: 90 days`);
  if (TOO_SMALL_FOR_A_TIME.test(String(deliverAtMs))) {
    const remedy = 'use deliverAfterMs for a delay, or a time such as 2026-12-01T08:00Z';
    throw new LogError('INVALID', `deliverAtMs=${Number(deliverAtMs)} is too small for a time: ${remedy}`);
  }
  return { delayMs, atMs: timeParameter(deliverAtMs, 'deliverAtMs') };
}

/** The header `Logdrive-Routing: key` lets records follow their key to an added partition, despite `partition`. */
export function routingOf(headers: IncomingHttpHeaders, { partition }: AppendTarget): string {
  return String(headers['logdrive-routing'] ?? (typeof partition === 'number' ? 'explicit' : 'key'));
}

/** @param isJson The body is one record otherwise. */
export async function appendLater(
  world: AppendDependencies,
  target: AppendTarget,
  later: Delay,
  { body, isJson }: { readonly body: Uint8Array; readonly isJson: boolean },
): Promise<AcceptedLater> {
  if (target.placedBy !== undefined) {
    throw new LogError('INVALID', 'Logdrive-Placed-By does not apply to delayed records: omit the header');
  }
  const records: readonly NewRecord[] = isJson ? recordsOfJson(body) : [{ value: body }];
  for (const record of records) checkRecord(world, record);
  // With `any`, the records without a key join the others.
  const keyed = target.partition === 'any' ? records.filter(({ key }) => key !== undefined) : [];
  const placement = await Placement.of(world, target);
  const [partition, ...others] = new Set((keyed.length > 0 ? keyed : records).map((one) => placement.partitionOf(one)));
  if (others.length > 0) throw new LogError('INVALID', 'delayed records of a request must share one partition');
  const { topic: name, producer } = target;
  const batch = encode(world, records);
  const request = { topic: { name }, partition: partition!, batch, producer, redirect: false, later };
  const { topic, baseOffset, dueMs } = await appendBatch(world, request);
  const id = laterId(partition!, baseOffset!, dueMs!);
  return { topic, partition: partition!, id, dueMs: dueMs!, count: records.length };
}
