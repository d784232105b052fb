import { EventEmitter } from 'node:events';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { onStopSignal, withoutCopies } from '../../../bin/cli/signals.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test('signals within half a second count as one, and SIGHUP is never a second one', () => {
  const requests: string[] = [];
  const onSignal = withoutCopies((signal) => requests.push(signal));
  onSignal('SIGINT');
  vi.advanceTimersByTime(499);
  onSignal('SIGTERM');
  vi.advanceTimersByTime(1);
  onSignal('SIGHUP');
  onSignal('SIGQUIT');
  expect(requests).toEqual(['SIGINT', 'SIGQUIT']);
});

test.each([
  ['SIGINT', 130],
  ['SIGTERM', 143],
  ['SIGQUIT', 131],
  ['SIGHUP', 129],
])('%s stops a command once, with the exit code %i, although it arrives twice', (name, exitCode) => {
  const process = new EventEmitter();
  const stops: number[] = [];
  const off = onStopSignal(process as never, (code) => stops.push(code));
  expect([process.emit(name), process.emit(name), stops]).toEqual([true, true, [exitCode]]);
  vi.advanceTimersByTime(500);
  // Nobody listens, so that the system ends the process.
  expect(process.emit('SIGTERM')).toBe(false);
  off();
  expect(process.eventNames()).toEqual(['SIGHUP']);
});

test('a second SIGHUP does not end a command that still saves its work', () => {
  const process = new EventEmitter();
  const off = onStopSignal(process as never, () => off());
  expect([process.emit('SIGHUP'), process.emit('SIGHUP')]).toEqual([true, true]);
});

test('a command that got no signal leaves no listener', () => {
  const process = new EventEmitter();
  onStopSignal(process as never, () => undefined)();
  expect(process.eventNames()).toEqual([]);
});
