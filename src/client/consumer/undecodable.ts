/**
 * Skips or parks the records that a subscription's codec cannot decode.
 *
 * No parked record is lost, whatever is killed: the subscription's position passes a record only after the append of
 * its copy was acknowledged. If the process dies in between, the next reader parks the record again.
 *
 * A stored record may exceed the limits of an append. It is then parked as a reference, so that it blocks no reader.
 */
import { sleep } from '../../base/sleep.ts';
import {
  type DecodedRecord,
  LogError,
  MARKER_HEADER,
  producerHeaders,
  RECORD_HEADERS_MAX,
  shown,
  topicNameProblem,
} from '../../protocol/index.ts';
import type { Failures } from '../callbacks/failures.ts';
import { jitteredBackoff, retryDelayMs } from '../connection/backoff.ts';
import { checkOptions } from '../connection/options.ts';
import { asLogError } from '../connection/requests.ts';
import { utf8 } from '../records/codec.ts';
import type { UndecodableRecord } from '../records/decode.ts';
import type { NewRecord } from '../records/record.ts';
import type { ReaderHost } from './partition-reader.ts';
import { type OnUndecodable, SUBSCRIBE_DEFAULTS } from './subscription.ts';

export interface ParkingHost extends ReaderHost {
  readonly failures: Failures;
  appendBytes(topic: string, record: NewRecord<Uint8Array>): Promise<unknown>;
}

/** Names the origin of a parked record, as JSON. */
const PARKED_HEADER = 'logdrive-parked';

/**
 * Resolves when the position may pass the record, or when `isWanted` has become false.
 * @throws LogError if the record cannot be parked.
 */
export type PassOver = (bad: UndecodableRecord, partition: number, isWanted: () => boolean) => Promise<void>;

/** @returns undefined if such a record fails the subscription. @throws LogError INVALID */
export function passOverFor(
  host: ParkingHost,
  topic: string,
  {
    onUndecodable = SUBSCRIBE_DEFAULTS.onUndecodable,
    group,
  }: { readonly onUndecodable?: OnUndecodable; readonly group?: string },
): PassOver | undefined {
  if (onUndecodable === 'error') return undefined;
  const parkedIn = onUndecodable === 'skip' ? undefined : checkedTarget(onUndecodable, topic);
  return async ({ record, error }, partition, isWanted) => {
    const origin = { topic, partition, offset: record.offset };
    // A compacted topic refuses an empty value without a mark.
    const source = host.directory.known(topic);
    const isEmptyNull = source?.compaction !== undefined && source.compactionOptions?.keepsEmpty !== true;
    const marked = record.value.length === 0 ? { isNull: isEmptyNull, ...record } : record;
    const parked =
      parkedIn === undefined ? undefined : await park(host, parkedIn, marked, { ...origin, group }, isWanted);
    if (parkedIn === undefined ? !isWanted() : parked === undefined) return;
    const note = parked?.isReference && { isReference: true as const };
    host.failures.report({ kind: 'undecodable', ...origin, parkedIn, ...note, error });
  };
}

function checkedTarget(option: { readonly parkIn: string }, source: string): string {
  if (typeof option?.parkIn !== 'string') {
    throw new LogError('INVALID', `onUndecodable is 'error', 'skip' or { parkIn: topic }, not ${shown(option)}.`);
  }
  checkOptions('onUndecodable', option, { parkIn: true });
  const { parkIn } = option;
  const problem = parkIn === source ? 'parkIn must name another topic.' : topicNameProblem(parkIn);
  if (problem !== undefined) throw new LogError('INVALID', problem);
  return parkIn;
}

interface Origin {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly group?: string | undefined;
}

interface Copy {
  readonly record: NewRecord<Uint8Array>;
  readonly isReference?: true;
}

/** The forms in which a record can be parked. Each is tried if the previous one is too large. */
function copiesOf({ key, value, headers, isNull, timestampMs: timestamp }: DecodedRecord, origin: Origin): Copy[] {
  const { topic, partition, offset } = origin;
  const own = producerHeaders(headers).filter((header) => header.key !== MARKER_HEADER);
  const marked = [...own, { key: PARKED_HEADER, value: JSON.stringify(origin) }];
  const content = { key, value, isNull, timestamp, offset };
  const lists = own.length < RECORD_HEADERS_MAX ? [marked, own] : [own];
  const whole = lists.map((kept): Copy => ({ record: { ...content, headers: kept } }));
  // In a compacted topic, a record needs a key, and a value.
  const reference = {
    value: utf8.encodeValue(JSON.stringify({ topic, partition, offset })),
    headers: [{ key: PARKED_HEADER, value: JSON.stringify({ ...origin, missing: 'too large' }) }],
  };
  const keys = [key, utf8.encodeValue(`${topic}/${partition}/${offset}`)];
  return [...whole, ...keys.map((kept): Copy => ({ record: { key: kept, ...reference }, isReference: true }))];
}

/** Like reading, this waits out an outage. @returns undefined if the record was no longer wanted. */
async function park(
  host: ParkingHost,
  target: string,
  record: DecodedRecord,
  origin: Origin,
  isWanted: () => boolean,
): Promise<Copy | undefined> {
  const { platform, settings, hub } = host;
  const { topic, partition, offset } = origin;
  const backoff = jitteredBackoff(platform.random, settings.backoff);
  const sinceMs = platform.clock.monotonicMs();
  const copies = copiesOf(record, origin);
  while (isWanted()) {
    try {
      await host.appendBytes(target, copies[0]!.record);
      return copies[0];
    } catch (caught) {
      const error = asLogError(caught);
      // A compacted topic without `keepsEmpty` cannot hold an empty value that must keep its key.
      const isUnfit = error.code === 'TOO_LARGE' || (error.code === 'INVALID' && copies[0]!.record.isNull === false);
      if (isUnfit && copies.length > 1) copies.shift();
      else if (error.retriable && settings.retries) {
        hub.emit({ kind: 'waiting', topic, partition, waitedMs: platform.clock.monotonicMs() - sinceMs, error });
        await sleep(platform.timers, retryDelayMs(backoff, error, settings));
      } else if (isWanted()) {
        const what = `Could not park ${topic}/${partition} at ${offset} in "${target}": ${error.message}`;
        throw new LogError(error.code, what, { details: { topic, partition, offset }, cause: error });
      }
    }
  }
  return undefined;
}
