/** State machines of topic partitions: commands as bytes, their results, snapshots, and the leader's side. */
import { afterEach, describe, expect, test } from 'vitest';
import { encodeQueueCommand, Queues } from '../../src/features/queues/machine/index.ts';
import { UnsupportedEntry } from '../../src/machines/index.ts';
import { decodeControl } from '../../src/partition/state/control.ts';
import { PartitionState } from '../../src/partition/state/partition-state.ts';
import { Sum } from '../machines/support/sum.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { entries } from './support/entries.ts';
import { Replica } from './support/replica.ts';
import { encodeState, restoreState } from './support/state-bytes.ts';

const opened: Replica[] = [];

afterEach(async () => {
  for (const replica of opened.splice(0)) await replica.close();
});

async function leader(machines: Sum[], disk = new ModelDisk()): Promise<Replica> {
  const createMachine = (): Sum => {
    machines.push(new Sum());
    return machines.at(-1)!;
  };
  const made = await Replica.open({ voters: ['n1'], disk, createMachine });
  opened.push(made);
  await made.lead();
  return made;
}

const add = (value: number): Uint8Array => Uint8Array.of(value);

describe('commands', () => {
  test('of one event-loop tick share an entry, and each gets its own result', async () => {
    const machines: Sum[] = [];
    const made = await leader(machines);
    const before = made.partition.status.lastIndex;
    const outcomes = await made.wait(Promise.all([3, 4, 5].map((value) => made.partition.proposeCommand(add(value)))));
    expect(outcomes.map((outcome) => outcome.kind === 'appended' && outcome.result)).toEqual([3, 7, 12]);
    expect(made.partition.status.lastIndex).toBe(before + 1);
  });

  test('are replayed after a restart, and their effects are stored in snapshots', async () => {
    const machines: Sum[] = [];
    const made = await leader(machines);
    await made.wait(made.partition.proposeCommand(add(9)));
    await made.wait(made.partition.snapshots.take());
    await made.wait(made.partition.proposeCommand(add(1)));
    await made.close();
    await made.wait(made.open());
    await made.lead();
    expect(machines.at(-1)!.total).toBe(10);
  });

  test('stop a partition without a state machine as unsupported', async () => {
    const payload = Uint8Array.of(2, 0, 0, 0, 1, 7);
    expect(decodeControl(payload)).toEqual({ kind: 'commands', commands: [add(7)] });
    const [entry] = entries({ kind: 'control', payload });
    expect(() => new PartitionState(undefined).apply(entry!.header, payload)).toThrow(UnsupportedEntry);
    expect(() => decodeControl(payload.subarray(0, 4))).toThrow(UnsupportedEntry);
  });
});

describe('a snapshot', () => {
  const stateWith = (...values: number[]): PartitionState => {
    const state = new PartitionState(new Sum());
    const list = entries(
      ...values.map((value) => ({ kind: 'control', payload: Uint8Array.of(2, 0, 0, 0, 1, value) }) as const),
    );
    for (const { header, payload } of list) state.apply(header, payload);
    return state;
  };

  test('has the format of 0.1.0 while the machine is empty, and a newer version afterward', () => {
    expect(encodeState(stateWith())[0]).toBe(1);
    const bytes = encodeState(stateWith(5));
    expect(bytes[0]).toBe(3);
    expect(() => restoreState(new PartitionState(undefined), { index: 1, nextOffset: 0 }, bytes)).toThrow(
      UnsupportedEntry,
    );
  });

  test('of a topic has the format of 0.1.0 while it has no work queue', () => {
    const state = new PartitionState(new Queues());
    const command = (queue: Parameters<typeof encodeQueueCommand>[0]) => {
      const bytes = encodeQueueCommand(queue);
      return { kind: 'control', payload: Uint8Array.of(2, 0, 0, 0, bytes.length, ...bytes) } as const;
    };
    const steps = entries(
      { kind: 'no-op' },
      command({ kind: 'open', queue: 'mails', next: 0 }),
      command({ kind: 'close', queue: 'mails' }),
    );
    const versions = steps.map(({ header, payload }) => {
      state.apply(header, payload);
      return encodeState(state)[0];
    });
    expect(versions).toEqual([1, 3, 1]);
  });

  test('of a machine without a state resets the one that it replaces', () => {
    const machine = new Sum();
    machine.total = 4;
    restoreState(new PartitionState(machine), { index: 1, nextOffset: 0 }, encodeState(stateWith()));
    expect(machine.total).toBe(0);
  });
});

test('the leader is notified when its term begins, with everything applied, and when it ends', async () => {
  const machines: Sum[] = [];
  const made = await leader(machines);
  const { term } = made.partition;
  expect(made.led).toEqual([term]);
  await made.close();
  expect(made.led).toEqual([term, undefined]);
});

test('a machine is notified of trims', async () => {
  const machines: Sum[] = [];
  const made = await leader(machines);
  await made.wait(made.append(['a', 'b']));
  await made.wait(made.partition.proposeTrim(2));
  expect(machines.at(-1)!.logStart).toBe(2);
});
