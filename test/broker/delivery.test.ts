/** The exactly-once sender behaves alike for its two sources: delayed records and dead letters. */
import { describe, expect, test } from 'vitest';
import { LogError } from '../../src/protocol/index.ts';
import { type Fate, LaterLogs } from '../features/later/support/later-logs.ts';
import { TwoLogs } from '../features/queues/dead-letters/support/two-logs.ts';

interface Harness {
  readonly logs: LaterLogs | TwoLogs;
  add(value: string): void;
  /** Runs for longer than the longest backoff. */
  run(): Promise<void>;
  refuse(error: LogError | undefined): void;
  skip(ms: number): Promise<void>;
  values(): readonly string[];
  isInFlight(): boolean;
}

async function delayedRecords(): Promise<Harness> {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  return {
    logs,
    add: (value) => void logs.acceptKeyed([value], 10),
    run: () => logs.time.advance(12_000),
    refuse: (error) => {
      logs.targets.get(1)!.refusalOf = () => error;
    },
    skip: async (ms) => {
      logs.life.skewMs += ms;
    },
    values: () => logs.valuesOf(1),
    isInFlight: () => logs.machine.stateOf(1).inFlight !== undefined,
  };
}

async function deadLetters(): Promise<Harness> {
  const logs = new TwoLogs();
  return {
    logs,
    add: (value) => logs.reject([Buffer.from(value)]),
    run: () => logs.run(48),
    refuse: (error) => {
      logs.refusal = error;
    },
    skip: (ms) => logs.time.advance(ms),
    values: () => logs.letters.map(({ value }) => Buffer.from(value).toString()),
    isInFlight: () => logs.machine.get('send')!.targets.get(2)?.inFlight !== undefined,
  };
}

const streamsFull = new LogError('STREAMS_FULL', undefined, { details: { records: '0' } });

/** Scripts the outcomes of the next appends. */
function scriptAppends({ logs }: Harness, ...fates: Fate[]): void {
  logs.fateOf = (step: string) => (step === 'append' ? fates.shift() : undefined) ?? 'done';
}

/** Leaves an append in the network, and makes the target refuse the retry of the next leader. */
async function withDelayedAppend(harness: Harness): Promise<void> {
  scriptAppends(harness, 'late');
  harness.add('a');
  await harness.run();
  harness.refuse(streamsFull);
}

describe.each([
  ['delayed records', delayedRecords],
  ['dead letters', deadLetters],
])('%s', (_, create) => {
  test.each(['killed before', 'failed before', 'late'] as const)(
    'nothing begins while the probe is %s',
    async (fate) => {
      const harness = await create();
      harness.logs.fateOf = (step: string) => (step === 'probe' ? fate : 'done');
      harness.add('a');
      await harness.run();
      expect([harness.values(), harness.isInFlight()]).toEqual([[], false]);
      scriptAppends(harness);
      harness.logs.elect();
      await harness.run();
      await harness.logs.arriveLate();
      expect(harness.values()).toEqual(['a']);
    },
  );

  test('a batch that is known not to have arrived is aborted, so it never expires', async () => {
    const harness = await create();
    harness.refuse(new LogError('STORAGE_FULL'));
    harness.add('a');
    await harness.run();
    expect(harness.isInFlight()).toBe(false);
    await harness.skip(8 * 24 * 3_600_000);
    harness.refuse(undefined);
    await harness.run();
    expect(harness.values()).toEqual(['a']);
  });

  test.each(['done', 'killed before', 'killed after', 'failed before', 'failed after', 'late'] as const)(
    'a delayed append cannot arrive after its batch was aborted, when the fence is %s',
    async (fate) => {
      const harness = await create();
      await withDelayedAppend(harness);
      scriptAppends(harness, 'done', fate);
      for (let leaders = 0; leaders < 2; leaders += 1) {
        harness.logs.elect();
        await harness.run();
      }
      expect(harness.isInFlight()).toBe(false);
      harness.refuse(undefined);
      await harness.logs.arriveLate();
      await harness.run();
      expect(harness.values()).toEqual(['a']);
    },
  );

  test('a delayed append that arrives between the refusal and the fence completes the batch', async () => {
    const harness = await create();
    await withDelayedAppend(harness);
    let appends = 0;
    harness.logs.fateOf = (step: string): Fate => {
      if (step === 'append' && ++appends === 2) {
        harness.refuse(undefined);
        void harness.logs.arriveLate();
      }
      return 'done';
    };
    harness.logs.elect();
    await harness.run();
    expect([harness.values(), appends, harness.isInFlight()]).toEqual([['a'], 2, false]);
  });
});
