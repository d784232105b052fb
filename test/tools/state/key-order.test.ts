/** A mirror that dies while it stores an ordered queue leaves newer spans beside an older partition item. */
import { expect, test } from 'vitest';
import type { ExportedJob, OffsetSpan, QueueSettings } from '../../../src/protocol/index.ts';
import type { ImportContext } from '../../../src/tools/state/feature-state.ts';
import { inKeyOrder } from '../../../src/tools/state/key-order.ts';
import { partitionItem, queuesIn, settingsItem, spanItems } from '../../../src/tools/state/queue-items.ts';

const PLACE = { queue: 'send', partition: 0 };
const SETTINGS: QueueSettings = {
  name: 'send',
  from: 'earliest',
  holdMs: 30_000,
  maxDeliveries: 5,
  backoffMs: [0],
  deadLetters: false,
};

const span = (first: number, last: number): OffsetSpan => ({ first, last });

/** @returns the offsets of the jobs and the dispatched ranges that an import gets. */
async function imported(given: Partial<ExportedJob>, dispatched: OffsetSpan[], earliest: number, isOrdered = true) {
  const job: ExportedJob = { offset: 5, state: 'open', timeMs: 0, deliveries: 0, losses: 0, ...given };
  const [queue] = queuesIn([
    ...spanItems('mails', { ...PLACE, jobs: [job] }),
    partitionItem('mails', { ...PLACE, firstOpen: 0, exact: { dispatched, originalPartitions: 1 } }),
    settingsItem('mails', { settings: isOrdered ? { ...SETTINGS, order: 'key' } : SETTINGS }),
  ]);
  const client = { topic: () => ({ tail: () => Promise.resolve({ earliest }) }) };
  const context = { client, tails: new Map([['mails', [9]]]) } as unknown as ImportContext;
  const { jobs, exact } = (await inKeyOrder(context, 'mails', queue!)).partitions.get(0)!;
  return [jobs.map(({ offset }) => offset), exact!.dispatched];
}

test('a job that would overtake undispatched records becomes undispatched too', async () => {
  expect(await imported({}, [span(0, 1)], 0)).toEqual([[], [span(0, 1)]]);
  const around = [span(0, 1), span(4, 4), span(6, 6)];
  expect(await imported({ isParked: true }, [span(0, 1), span(4, 6)], 0)).toEqual([[], around]);
});

test.each<[string, Partial<ExportedJob>, OffsetSpan[], number]>([
  ['is from the same moment as the ranges', {}, [span(0, 1), span(5, 5)], 0],
  ['is parked before all undispatched records', { isParked: true }, [span(0, 5)], 0],
  ['has no record in the log', {}, [span(0, 1)], 6],
  ['waits with a delay or a priority', { isDeferred: true }, [span(0, 1)], 0],
  ['is dead', { state: 'dead' }, [span(0, 1)], 0],
])('a job stays if it %s', async (_, job, dispatched, earliest) => {
  expect(await imported(job, dispatched, earliest)).toEqual([[5], dispatched]);
});

test('a queue without an order stays as it is', async () => {
  expect(await imported({}, [span(0, 1)], 0, false)).toEqual([[5], [span(0, 1)]]);
});
