/**
 * A Durable Stream as server-sent events: each `data` event is followed by a `control` event that says where to go on.
 * The response ends after a minute, or with the stream; the client sends the next request by itself.
 */
import { LogError } from '../../protocol/index.ts';
import { eventOf } from '../http/events.ts';
import { toLogError } from '../socket/client-errors.ts';
import { cursorAfter } from './cursor.ts';
import { eventData, type Page, readPage, UseNotes } from './pages.ts';
import { type Position, tokenOf } from './position.ts';
import { isJson, isText } from './settings.ts';
import type { DurableStream, StreamState } from './stream.ts';

const RESPONSE_MS = 60_000;
const HEARTBEAT_MS = 15_000;

export interface EventsOptions {
  readonly from: Position;
  readonly cursor: string | undefined;
  readonly signal: AbortSignal;
}

export async function* streamEvents(
  stream: DurableStream,
  state: StreamState,
  { from, cursor, signal }: EventsOptions,
): AsyncGenerator<string> {
  const { env, broker, memory } = stream.world;
  const uses = new UseNotes(stream, state);
  const endMs = env.clock.monotonicMs() + RESPONSE_MS;
  let [next, waitMs, isOver] = [from, 0, false];
  let sent = from;
  /** Values that were read but not sent yet. */
  let held: Pick<Page, 'values' | 'positions'> = { values: [], positions: [] };
  try {
    while (!isOver) {
      const page = await readPage(stream, state, next, { waitMs, signal, uses });
      const values = [...held.values, ...page.values];
      const positions = [...held.positions, ...page.positions];
      const count = page.isClosed ? values.length : countWhole(state, values);
      const isAll = count === values.length;
      held = { values: values.slice(count), positions: positions.slice(count) };
      sent = isAll ? page.next : (positions[count - 1] ?? sent);
      const shown = { ...page, values: values.slice(0, count), next: sent, isAtEnd: page.isAtEnd && isAll };
      const isNews = waitMs === 0 || count > 0 || page.isClosed;
      const text = isNews ? eventsOf(state, shown, cursorAfter(env, cursor)) : ':\n\n';
      let isTaken = false;
      memory.sending(text.length, () => isTaken);
      yield text;
      isTaken = true;
      next = page.next;
      waitMs = HEARTBEAT_MS;
      isOver = page.isClosed || signal.aborted || env.clock.monotonicMs() >= endMs;
    }
  } catch (error) {
    // The client connects again, and receives the error as the response.
    if (!LogError.is(error)) toLogError(error, env.logger, broker.caller);
  }
}

function eventsOf({ settings }: StreamState, { values, next, isAtEnd, isClosed }: Page, streamCursor: string): string {
  const control = {
    streamNextOffset: tokenOf(next),
    ...(isClosed ? { streamClosed: true } : { streamCursor, ...(isAtEnd && { upToDate: true }) }),
  };
  const data = values.length === 0 ? '' : eventOf('data', eventData(settings, values));
  return data + eventOf('control', JSON.stringify(control));
}

/**
 * How many of the values can be sent as text: one that ends inside of a character waits for the rest, which a client
 * that connects again would otherwise lack.
 */
function countWhole({ settings }: StreamState, values: readonly Uint8Array[]): number {
  if (!isText(settings) || isJson(settings)) return values.length;
  let count = values.length;
  while (count > 0 && !endsWhole(values, count)) count -= 1;
  return count;
}

/** Whether the first `count` values, concatenated, end with a whole character of UTF-8. */
function endsWhole(values: readonly Uint8Array[], count: number): boolean {
  let following = 0;
  for (let at = count - 1; at >= 0; at -= 1) {
    const value = values[at]!;
    for (let index = value.length - 1; index >= 0; index -= 1) {
      const byte = value[index]!;
      const isFollowing = byte >= 0x80 && byte < 0xc0;
      if (!isFollowing) return following + 1 >= (byte < 0xc0 ? 1 : byte < 0xe0 ? 2 : byte < 0xf0 ? 3 : 4);
      following += 1;
      if (following === 4) return true;
    }
  }
  return true;
}
