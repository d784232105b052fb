import { EventEmitter } from 'node:events';
import { expect, test } from 'vitest';
import { onStopSignal } from '../../../bin/cli/signals.ts';

test.each([
  ['SIGINT', 130],
  ['SIGTERM', 143],
  ['SIGQUIT', 131],
  ['SIGHUP', 129],
])('%s stops a command once, with the exit code %i, and a terminal may send SIGHUP', (name, exitCode) => {
  const process = new EventEmitter();
  const stops: number[] = [];
  const off = onStopSignal(process as never, (code) => stops.push(code));
  expect([process.emit(name), process.emit('SIGHUP'), stops]).toEqual([true, true, [exitCode]]);
  // Nobody listens, so that the system ends the process.
  expect(process.emit('SIGTERM')).toBe(false);
  off();
  expect(process.eventNames()).toEqual([]);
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
