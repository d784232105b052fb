/** The replicated table of stored schedules: its bytes, and how authors share its limit. */
import { expect, test } from 'vitest';
import type { Context } from '../../../src/broker/feature.ts';
import { conditionOf } from '../../../src/features/stored-schedules/descriptions.ts';
import {
  encodeScheduleCommand,
  type Row,
  type ScheduleCommand,
  ScheduleTable,
} from '../../../src/features/stored-schedules/machine/index.ts';
import { Rows } from '../../../src/features/stored-schedules/rows.ts';
import { UnsupportedEntry } from '../../../src/machines/index.ts';
import type { InternalLog } from '../../../src/node/index.ts';
import { STORED_SCHEDULES_BYTES_MAX } from '../../../src/protocol/index.ts';

function rowOf(name: string, author = 'ann', value = 'é'): Row {
  return {
    name,
    definition: { topic: 't', groupId: 7, record: { value }, author: { kind: 'user', name: author } },
    progress: {
      state: { everyMs: 1_000, timeZone: 'UTC', missed: 'one', id: 'ab', runs: 0, afterMs: 5 },
      nextMs: 1_005,
    },
  };
}

function whole<T>(work: Generator<undefined, T>): T {
  for (;;) {
    const step = work.next();
    if (step.done) return step.value;
  }
}

test('commands and snapshots keep their format, and a restored table is the same', () => {
  const table = new ScheduleTable();
  const apply = (command: ScheduleCommand) => table.apply(encodeScheduleCommand(command));
  expect(whole(table.freeze().encode())).toHaveLength(0);
  const progress = { ...rowOf('a').progress, pausedBy: 'user' } as const;
  for (const name of ['b', 'a']) apply({ kind: 'put', ...rowOf(name) });
  for (const name of ['a', 'unknown']) apply({ kind: 'update', name, progress });
  apply({ kind: 'delete', name: 'b' });
  const text = (value: string) => {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(Buffer.byteLength(value));
    return Buffer.concat([length, Buffer.from(value)]);
  };
  const definition = '{"topic":"t","groupId":7,"record":{"value":"é"},"author":{"kind":"user","name":"ann"}}';
  const state = '{"everyMs":1000,"timeZone":"UTC","missed":"one","id":"ab","runs":0,"afterMs":5}';
  const paused = text(`{"state":${state},"nextMs":1005,"pausedBy":"user"}`);
  const bytes = Buffer.from(whole(table.freeze().encode()));
  expect(bytes).toEqual(Buffer.concat([Buffer.of(1, 1), text('a'), text(definition), paused]));
  expect(Buffer.from(encodeScheduleCommand({ kind: 'update', name: 'a', progress }))).toEqual(
    Buffer.concat([Buffer.of(2), text('a'), paused]),
  );
  const restored = new ScheduleTable();
  whole(restored.decode(bytes))();
  expect([restored.rows, restored.bytesByAuthor]).toEqual([table.rows, table.bytesByAuthor]);
  expect(() => table.apply(Uint8Array.of(9))).toThrow(UnsupportedEntry);
  expect(() => whole(table.decode(Uint8Array.of(2)))).toThrow(UnsupportedEntry);
});

test('an author who fills the table, even at once, leaves room for others', { tags: 'slow' }, async () => {
  const table = new ScheduleTable();
  const scheduler = { run: async (_: unknown, work: () => unknown) => work() };
  const context = { env: { clock: { nowMs: () => 0 } }, fetch: { scheduler } } as unknown as Context;
  const propose = async (command: Uint8Array) => {
    await new Promise((resolve) => setImmediate(resolve));
    return { kind: 'appended', result: table.apply(command) };
  };
  const rows = new Rows(context, table, { propose } as unknown as InternalLog);
  const put = (name: string, author: string) => {
    const { definition, progress } = rowOf(name, author, 'x'.repeat(1024 * 1024));
    return rows.put(name, definition, () => progress);
  };
  await Promise.allSettled(Array.from({ length: 70 }, (_, at) => put(`ann-${at}`, 'ann')));
  expect([table.rows.size, table.bytes <= STORED_SCHEDULES_BYTES_MAX]).toEqual([63, true]);
  await expect(put('ann-more', 'ann')).rejects.toThrow('no room for more of "ann"');
  await put('ann-0', 'ann');
  await put('bob-0', 'bob');
});

test('a schedule whose past runs lie far in the future is reported', () => {
  const row = rowOf('a');
  const ahead = { ...row, progress: { ...row.progress, state: { ...row.progress.state, afterMs: 86_400_000 } } };
  expect(conditionOf(ahead, undefined, 0)).toEqual({ status: 'failing', failure: expect.stringContaining('ahead') });
});
