/**
 * Positions in a stream as Durable Streams sends them to clients. The numbers have a fixed width, so that the tokens of
 * a stream sort as its records do:
 *
 *   {segment, 2 digits}{where it began, 16 digits}_{offset of the last record that the client has, 16 digits}
 *
 * Where a stream began differs after it was deleted and created again, so that no client goes on in the wrong one.
 * A salt is added to it, so that it also differs in a recreated topic and in another cluster.
 */
import { isDistinctTopicId, LogError } from '../../protocol/index.ts';

export interface Position {
  /** 0, unless the stream is a fork: then these are the records of its parents, oldest first, and its own. */
  readonly segment: number;
  /** The offset of the first record of that segment's stream. */
  readonly began: number;
  /** The topic's salt. It is 0 in a parsed token, whose `began` includes it. */
  readonly salt: number;
  /** Records at and below it are not wanted. */
  readonly offset: number;
}

const TOKEN = /^(\d{2})(\d{16})_(\d{16})$/;
/** Clients may use this token for the beginning, as well as -1. */
const ZERO = /^0{16}_0{16}$/;

/**
 * A topic that was created below feature level 12 has no salt, so that the tokens which its readers saved stay valid.
 * @param originalId The id with which the topic was created. Copies and restores keep it.
 */
export function saltOf(originalId = 0): number {
  // The factor keeps nearby offsets of consecutive ids apart.
  return isDistinctTopicId(originalId) ? originalId * 1_000_000 : 0;
}

export function tokenOf({ segment, began, salt, offset }: Position): string {
  const [first, second] = [began + salt, offset].map((number) => String(number).padStart(16, '0'));
  return `${String(segment).padStart(2, '0')}${first}_${second}`;
}

/** @returns undefined for the beginning. @throws LogError INVALID */
export function positionOf(token: string): Position | undefined {
  if (token === '-1' || ZERO.test(token)) return undefined;
  const [segment = Number.NaN, began, offset] = (TOKEN.exec(token) ?? []).slice(1).map(Number);
  if (Number.isSafeInteger(began) && Number.isSafeInteger(offset)) {
    return { segment, began: began!, salt: 0, offset: offset! };
  }
  throw new LogError('INVALID', 'an offset is -1, now, or one that the server has sent');
}

/** The response headers that say where the stream ends, or how far the client has read. */
export function endHeaders(end: Position, isClosed: boolean): Record<string, string> {
  return { 'stream-next-offset': tokenOf(end), ...(isClosed && { 'stream-closed': 'true' }) };
}
