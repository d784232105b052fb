/** What all responses with server-sent events have in common: of topics, of streams and of Durable Streams. */
import { type Fields, LogError } from '../../protocol/index.ts';
import { problemOf } from './problem.ts';

/** Keeps proxies from compressing a response. */
export const UNTRANSFORMED: Readonly<Record<string, string>> = {
  'cache-control': 'no-store, no-transform',
  // nginx and older versions of Caddy, such as Debian's, compress in spite of that.
  'content-encoding': 'identity',
};

/** Proxies gather a response to compress it, and nginx gathers any. A header for each switches that off. */
export const EVENT_HEADERS: Readonly<Record<string, string>> = {
  'content-type': 'text/event-stream',
  ...UNTRANSFORMED,
  'x-accel-buffering': 'no',
};

const RETRY_MS = 1_000;
/** How long a browser waits before it connects again, ms. */
export const RETRY: string = `retry: ${RETRY_MS}\n\n`;

/**
 * Whether a request has `idle=true`. A page sees neither comments, nor ids without an event, nor the status of a
 * response. So one that reconnects by itself asks for events in their place. @throws LogError INVALID
 */
export function wantsIdleEvents({ idle }: Fields): boolean {
  if (idle === undefined || idle === 'true' || idle === 'false') return idle === 'true';
  throw new LogError('INVALID', 'idle must be true or false');
}

/** Each line of the text needs a field of its own. A reader removes one space in front of it. */
export function eventOf(name: string, text: string): string {
  const lines = text.split(/\r\n|\r|\n/).map((line) => `data:${line.startsWith(' ') ? ' ' : ''}${line}\n`);
  return `event: ${name}\n${lines.join('')}\n`;
}

/** The event is not called 'error', because a page would mistake that for a lost connection. */
export function problemEvent(error: LogError): string {
  return `event: problem\ndata: ${problemOf(error).body}\n\n`;
}

/** The whole response while events cannot begin: an EventSource never connects again after another status than 200. */
export function eventsLater(error: LogError): string {
  const { retryAfterMs = 0 } = error.details;
  return `retry: ${Math.max(RETRY_MS, retryAfterMs)}\n${problemEvent(error)}`;
}
