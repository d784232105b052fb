/** What the server tests share: quiet worlds with a hand-driven clock, and waiting for a condition. */

import type { Clock, Env, LogFields, Logger, TimerHandle, Timers } from '../../../src/base/env.ts';
import type { MetricLabels, MetricName, Metrics } from '../../../src/base/metrics.ts';
import { nodeEnv } from '../../../src/server/node-env.ts';
import { SimTime } from '../../../src/testing/sim-time.ts';
import { eventually } from '../../support/eventually.ts';

export interface Line {
  readonly level: string;
  readonly fields: LogFields;
  readonly message: string;
}

/** Keeps its lines. */
export class MemoryLogger implements Logger {
  readonly lines: Line[] = [];

  debug(fields: LogFields, message: string): void {
    this.lines.push({ level: 'debug', fields, message });
  }

  info(fields: LogFields, message: string): void {
    this.lines.push({ level: 'info', fields, message });
  }

  warn(fields: LogFields, message: string): void {
    this.lines.push({ level: 'warn', fields, message });
  }

  error(fields: LogFields, message: string): void {
    this.lines.push({ level: 'error', fields, message });
  }

  fatal(fields: LogFields, message: string): void {
    this.lines.push({ level: 'fatal', fields, message });
  }

  child(): Logger {
    return this;
  }
}

/** Sums counters and gauges by name and labels. */
export class MemoryMetrics implements Metrics {
  readonly values: Map<string, number> = new Map();

  add(name: MetricName, amount = 1, labels: MetricLabels = {}): void {
    this.values.set(key(name, labels), this.get(name, labels) + amount);
  }

  set(name: MetricName, value: number, labels: MetricLabels = {}): void {
    this.values.set(key(name, labels), value);
  }

  observe(name: MetricName, _value: number, labels: MetricLabels = {}): void {
    this.add(name, 1, labels);
  }

  forget(labels: MetricLabels): void {
    for (const name of this.values.keys()) if (name.endsWith(key('', labels))) this.values.delete(name);
  }

  get(name: MetricName, labels: MetricLabels = {}): number {
    return this.values.get(key(name, labels)) ?? 0;
  }
}

function key(name: string, labels: MetricLabels): string {
  return `${name}${JSON.stringify(labels)}`;
}

/** Time that moves when a test says so; `soon` stays real, because sockets are. */
export class HandTimers implements Timers, Clock {
  readonly #time = new SimTime(1_000_000);

  nowMs(): number {
    return this.#time.nowMs;
  }

  monotonicMs(): number {
    return this.#time.nowMs;
  }

  after(delayMs: number, fn: () => void): TimerHandle {
    return this.#time.add(delayMs, undefined, fn);
  }

  every(periodMs: number, fn: () => void): TimerHandle {
    return this.#time.add(periodMs, periodMs, fn);
  }

  soon(fn: () => void): void {
    setImmediate(fn);
  }

  /** Advances the time, and runs the due timers in order. */
  advance(ms: number): void {
    const endMs = this.#time.nowMs + ms;
    while (this.#time.runNext(endMs));
    this.#time.nowMs = endMs;
  }

  /** Simulates a process pause: each overdue timer fires once, late. */
  stall(ms: number): void {
    this.#time.nowMs += ms;
    this.advance(0);
  }
}

export interface TestWorld {
  readonly env: Env;
  readonly logger: MemoryLogger;
  readonly metrics: MemoryMetrics;
  /** Present when time is driven by hand. */
  readonly time: HandTimers;
}

/** Time by hand. */
export function handWorld(): TestWorld {
  const logger = new MemoryLogger();
  const time = new HandTimers();
  const { random } = nodeEnv(logger);
  return { env: { clock: time, timers: time, random, logger }, logger, metrics: new MemoryMetrics(), time };
}

/** Real time, for tests whose other side is a real socket and that wait for nothing but it. */
export function realWorld(): Omit<TestWorld, 'time'> {
  const logger = new MemoryLogger();
  return { env: nodeEnv(logger), logger, metrics: new MemoryMetrics() };
}

export async function until(what: string, holds: () => boolean, timeoutMs = 15_000): Promise<void> {
  await eventually(holds, { what, timeoutMs, pollMs: 1 });
}
