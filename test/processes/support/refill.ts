/** While one process stalls, the others can finish all records. A test that waits for it to work must then add more. */
import { eventually } from '../../support/eventually.ts';

/** How long a wait lasts before it checks whether records are left. */
const DRAIN_CHECK_MS = 1_000;
const REFILLS_MAX = 60;

export interface Work {
  readonly what: string;
  isBusy(): boolean;
  isDrained(): boolean | Promise<boolean>;
  refill(): Promise<void>;
}

export async function refillUntilBusy({ what, isBusy, isDrained, refill }: Work): Promise<void> {
  for (let refills = 0; ; refills++) {
    const checkMs = performance.now() + DRAIN_CHECK_MS;
    // The process may only be starting, on a busy machine.
    await eventually(() => isBusy() || (performance.now() > checkMs && isDrained()), { what, timeoutMs: 40_000 });
    if (isBusy()) return;
    if (refills === REFILLS_MAX) throw new Error(`gave up waiting for ${what} after ${refills} refills`);
    await refill();
  }
}
