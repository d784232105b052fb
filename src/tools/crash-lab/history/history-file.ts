/** Writes history files. */
import type { HistoryEvent } from './history.ts';

const HEADER = '{"kind":"history","version":1}';

/** Returns the first line of a file. Every other line is an event. */
export function encodeHeader(): string {
  return `${HEADER}\n`;
}

export function encodeEvent(event: HistoryEvent): string {
  return `${JSON.stringify(event)}\n`;
}

export function encodeHistory(events: readonly HistoryEvent[]): string {
  return encodeHeader() + events.map(encodeEvent).join('');
}
