/**
 * The cursor of live reads: clients that wait at the same position send the same one, so that a cache in front of the
 * node can answer them all with one response. It rises every 20 seconds, and with each response to the same client, so
 * that no client gets an old response again.
 */
import type { Env } from '../../base/env.ts';

const INTERVAL_MS = 20_000;
/** The protocol counts from 9 October 2024. */
const EPOCH_MS = 1_728_432_000_000;
const JITTER_INTERVALS = 180;

export function cursorAfter({ clock, random }: Env, last: string | undefined): string {
  const present = Math.floor((clock.nowMs() - EPOCH_MS) / INTERVAL_MS);
  const shown = /^\d{1,15}$/.test(last ?? '') ? Number(last) : 0;
  return String(shown < present ? present : shown + 1 + Math.floor(random.next() * JITTER_INTERVALS));
}
