/** The times of a scheduler with `every`. BullMQ itself computes those of a pattern. */
import type { RepeatableOptions } from 'bullmq';

export function firstSlot(everyMs: number, { startDate, offset }: RepeatableOptions, nowMs: number): number {
  if (startDate) return Math.max(Number(startDate), nowMs);
  return offset ? alignedAfter(nowMs, everyMs, offset) : nowMs;
}

/** Slots that have passed are skipped. */
export function slotAfter(previousMs: number, everyMs: number, offsetMs: number, nowMs: number): number {
  const nextMs = previousMs + Math.ceil(everyMs);
  return nextMs >= nowMs ? nextMs : alignedAfter(nowMs, everyMs, offsetMs);
}

function alignedAfter(nowMs: number, everyMs: number, offsetMs: number): number {
  const slotMs = nowMs - (nowMs % everyMs) + Number(offsetMs);
  return Math.floor(slotMs > nowMs ? slotMs : slotMs + Number(everyMs));
}
