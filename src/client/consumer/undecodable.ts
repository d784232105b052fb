/**
 * Skips or parks the records that a subscription's codec cannot decode.
 *
 * No parked record is lost, whatever is killed: the subscription's position passes a record only after the append of
 * its copy was acknowledged. If the process dies in between, the next reader parks the record again.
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
import { Backoff, retryDelayMs } from '../connection/backoff.ts';
import { checkOptions } from '../connection/options.ts';
import { asLogError } from '../connection/requests.ts';
import type { Failures } from '../failures.ts';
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
    const isPassed =
      parkedIn === undefined ? isWanted() : await park(host, parkedIn, record, { ...origin, group }, isWanted);
    if (isPassed) host.failures.report({ kind: 'undecodable', ...origin, parkedIn, error });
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

/** Like reading, this waits out an outage. @returns false if the record was no longer wanted. */
async function park(
  host: ParkingHost,
  target: string,
  record: DecodedRecord,
  origin: {
    readonly topic: string;
    readonly partition: number;
    readonly offset: number;
    readonly group?: string | undefined;
  },
  isWanted: () => boolean,
): Promise<boolean> {
  const { platform, settings, hub } = host;
  const { topic, partition, offset } = origin;
  const backoff = new Backoff(platform.random, settings.backoff);
  const sinceMs = platform.clock.monotonicMs();
  const own = producerHeaders(record.headers).filter(({ key }) => key !== MARKER_HEADER);
  let headers = [...own, { key: PARKED_HEADER, value: JSON.stringify(origin) }];
  if (headers.length > RECORD_HEADERS_MAX) headers = own;
  while (isWanted()) {
    const copy: NewRecord<Uint8Array> = { key: record.key, value: record.value, headers };
    try {
      await host.appendBytes(target, copy);
      return true;
    } catch (caught) {
      const error = asLogError(caught);
      // A record at the size limit has no room for its origin.
      if (error.code === 'TOO_LARGE' && headers !== own) headers = own;
      else if (error.retriable && settings.retries) {
        hub.emit({ kind: 'waiting', topic, partition, waitedMs: platform.clock.monotonicMs() - sinceMs, error });
        await sleep(platform.timers, retryDelayMs(backoff, error, settings));
      } else if (isWanted()) {
        const what = `Could not park ${topic}/${partition} at ${offset} in "${target}": ${error.message}`;
        throw new LogError(error.code, what, { details: { topic, partition, offset }, cause: error });
      }
    }
  }
  return false;
}
