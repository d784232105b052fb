/** Compares the cluster's clock with that of a producer, because nodes cannot notice that most of them are ahead. */
import { type WarningHost, warnOnce } from '../callbacks/warn-once.ts';
import type { Platform } from '../connection/platform.ts';

/** Far more than synchronized clocks differ, and less than a wrong time zone. */
const AHEAD_MS_MAX = 600_000;
const AHEAD =
  "logdrive: The cluster's append times are over ten minutes ahead of this machine's clock. If this clock is right, " +
  "retention can remove records early: correct the nodes' clocks.";

/** An acknowledgment that is late or repeated has an earlier append time, so it causes no warning. */
export function warnIfClusterIsAhead(
  host: WarningHost & { readonly platform: Pick<Platform, 'clock'> },
  appendTimeMs: number,
): void {
  if (appendTimeMs - host.platform.clock.nowMs() > AHEAD_MS_MAX) warnOnce(host, AHEAD);
}
