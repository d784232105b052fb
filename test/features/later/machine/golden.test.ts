/**
 * The bytes of every command of `.later`, and of its state, as release 0.3.0 writes them. A changed file is a new
 * format, not an update: nodes of different versions apply the same log.
 */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import {
  decodeLaterCommand,
  encodeLaterCommand,
  type LaterCommand,
  LaterMachine,
} from '../../../../src/features/later/machine/index.ts';
import { encodeMachine, restoreMachine } from '../../../machines/support/machine-bytes.ts';
import { bytesOfHex, hexOfBytes } from '../../../protocol/support/golden.ts';

const BUCKET = 28_333_333;
const DUE_MS = BUCKET * 60_000;
const FAR = 2 ** 40;
const first = { target: 300, epoch: 0, sequence: 0 };
const batch = { rewinds: 1, offsets: [FAR + 2, 7, FAR], records: 200, last: { dueMs: DUE_MS + 5, id: FAR } };

/** Every kind, commands that are refused, and a clock that goes back while a batch is in flight. */
const COMMANDS: readonly LaterCommand[] = [
  { kind: 'rewind', before: 0, bucket: BUCKET },
  { kind: 'begin-batch', ...first, ...batch },
  { kind: 'begin-batch', ...first, ...batch },
  { kind: 'delivered', ...first },
  { kind: 'delivered', ...first },
  { kind: 'begin-batch', ...first, sequence: 200, ...batch, last: { dueMs: DUE_MS + 70_000, id: FAR + 9 } },
  { kind: 'begin-batch', ...first, target: 12, ...batch },
  { kind: 'abort', target: 12, epoch: 3 },
  { kind: 'drop', target: 12, rewinds: 1, dueMs: DUE_MS + 9, id: 4 },
  { kind: 'rewind', before: FAR + 10, bucket: BUCKET - 2 },
  { kind: 'begin-batch', target: 12, epoch: 3, sequence: 0, ...batch },
  { kind: 'begin-batch', target: 12, epoch: 4, sequence: 0, ...batch, rewinds: 2 },
  { kind: 'abort', target: 13, epoch: 1 },
  { kind: 'forget', target: 13 },
  { kind: 'advance', bucket: BUCKET + 1 },
];

/** One line per command: its kind, its bytes, whether it took effect, and the state after it. */
const GOLDEN = readFileSync(new URL('../../../golden/machines/later.v1.txt', import.meta.url), 'utf8')
  .trimEnd()
  .split('\n');

function apply(machine: LaterMachine, at: number): string {
  const command = COMMANDS[at]!;
  const bytes = encodeLaterCommand(command);
  const outcome = machine.apply(bytes, { index: at + 1, appendTimeMs: DUE_MS + at });
  return `${command.kind} ${hexOfBytes(bytes)} ${outcome} ${hexOfBytes(encodeMachine(machine))}`;
}

test('commands, outcomes and states have the bytes of release 0.3.0', () => {
  const machine = new LaterMachine();
  expect(encodeMachine(machine)).toHaveLength(0);
  const lines = COMMANDS.map((_, at) => apply(machine, at));
  expect(lines).toEqual(GOLDEN);
});

test('stored commands are decoded', () => {
  expect(GOLDEN.map((line) => decodeLaterCommand(bytesOfHex(line.split(' ')[1]!)))).toEqual(COMMANDS);
});

test('a machine that is restored from any stored state continues alike', () => {
  for (let at = 1; at < GOLDEN.length; at += 1) {
    const machine = new LaterMachine();
    restoreMachine(machine, bytesOfHex(GOLDEN[at - 1]!.split(' ')[3]!));
    expect(apply(machine, at)).toBe(GOLDEN[at]);
  }
});
