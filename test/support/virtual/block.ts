import { loop } from './install.ts';

/** Lets virtual time pass without running any callback, as a long computation or a stall of the process does. */
export function block(ms: number): void {
  loop.nowMs += ms;
}
