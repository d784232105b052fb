/**
 * Every state that a power failure can leave, at every disk call of random workloads. Each is recovered, and compared
 * with what was promised until then. If one failure can leave more than STATES_MAX states, a random choice is tried.
 */
// @module-tag slow
import { expect, test } from 'vitest';
import { isStorageError, type LogEntry } from '../../storage/index.ts';
import { amount, firstSeed } from '../support/amount.ts';
import { type Call, ModelDisk } from '../support/model-disk.ts';
import { seededRandom } from '../support/model-tree.ts';
import { HANG_MS } from '../support/real-time.ts';
import { openLog } from '../support/storage-fixture.ts';
import { PromisedLog } from './support/promised-log.ts';
import { Promises, type Recovered, recoveredOf } from './support/promises.ts';
import { shareScanBuffers } from './support/shared-scan-buffers.ts';

shareScanBuffers();

/** The number of states in `npm test`. */
const TRIED = 2_000;
const STATES = amount(TRIED, 200_000);
const FROM = firstSeed(1, TRIED);
const STATES_MAX = 512;
const SEGMENT_BYTES = 16 * 1024;
/** In every third workload: with at least this much data, zeros are written ahead of the frames
 *  (storage/disk/preallocation.ts). */
const ROOMY_SEGMENT_BYTES = 96 * 1024;
const ROOMY_DATA_BYTES = 40 * 1024;
const STEPS = 12;
const PAYLOADS = [60, 300, 3_000, 9_000];

function segmentBytesOf(seed: number): number {
  return seed % 3 === 0 ? ROOMY_SEGMENT_BYTES : SEGMENT_BYTES;
}

/** Twelve random steps. Truncations and trims stay within what a replica may do. */
async function work(disk: ModelDisk, promises: Promises, seed: number): Promise<void> {
  const random = seededRandom(seed);
  const below = (count: number): number => Math.floor(random() * count);
  const segmentBytes = segmentBytesOf(seed);
  const used = await PromisedLog.open(disk, promises, segmentBytes);
  const { log } = used;
  let term = 1;
  let floor = 0;
  const entries = (): { term: number; payloadBytes: number }[] =>
    Array.from({ length: 1 + below(4) }, () => ({ term, payloadBytes: PAYLOADS[below(PAYLOADS.length)]! }));
  const waiting: Promise<unknown>[] = [];
  /** As compaction and repair do. Without effect when the log changes meanwhile. */
  const rewrite = async (): Promise<void> => {
    const segments = log.segments();
    const { firstIndex, lastIndex } = segments[below(segments.length)]!;
    const plan = { keep: ({ payload }: LogEntry) => payload, throttle: async () => undefined };
    try {
      await log.rewrite(firstIndex, lastIndex, below(2) === 0 ? plan : { ...plan, supply: async () => undefined });
    } catch (error) {
      if (!isStorageError(error, 'TRIMMED') && !isStorageError(error, 'OUT_OF_RANGE')) throw error;
    }
  };
  const steps: (() => Promise<void> | void)[] = [
    () => used.append(entries()),
    async () => {
      used.append(entries());
      await log.flush();
    },
    // The next step runs while this flush, or this vote, is in flight.
    () => void waiting.push(log.flush()),
    () => void waiting.push(used.vote({ term: ++term, votedFor: below(2) === 0 ? undefined : 'n2' })),
    () => void waiting.push(rewrite()),
    () => used.fireTimers(),
    () => {
      if (log.lastIndex > floor) used.truncate(floor + 1 + below(log.lastIndex - floor));
      term++;
    },
    async () => {
      await log.roll();
    },
    async () => {
      await log.flush();
      floor = log.lastIndex;
      log.setCommitHint(floor);
    },
    async () => {
      if (log.lastIndex === log.base.index) return;
      floor = await used.snapshot();
      if (below(2) === 0) await used.trim(floor + 1);
    },
    async () => {
      const point = { index: log.lastIndex + 5, term: ++term, nextOffset: 40, appendTimeMs: 9_000_000 };
      if (below(3) > 0) return;
      // A flush that ends during an install would belong to the old log.
      await log.flush();
      await used.install({ ...point, chain: { high: 5, low: 6 } });
      floor = point.index;
    },
  ];
  if (segmentBytes > ROOMY_DATA_BYTES) {
    used.append([{ term, payloadBytes: ROOMY_DATA_BYTES }]);
    await log.flush();
  }
  for (let n = 0; n < STEPS; n++) {
    used.append(entries());
    await steps[below(steps.length)]!();
  }
  await Promise.all(waiting);
  await log.flush();
  await used.close();
}

/** A disk during a call, and what was promised until then. */
interface Moment {
  readonly call: Call;
  readonly disk: ModelDisk;
  readonly promises: Promises;
}

/** Every call of a workload. */
async function momentsOf(seed: number): Promise<Moment[]> {
  const moments: Moment[] = [];
  const promises = new Promises();
  const disk: ModelDisk = new ModelDisk({
    onBegun: (call) => void moments.push({ call, disk: disk.copy(), promises: promises.copy() }),
  });
  await work(disk, promises, seed);
  return moments;
}

test('recovery keeps every promise in every state that a power failure can leave', {
  timeout: HANG_MS + STATES * 100,
}, async () => {
  let states = 0;
  let different = 0;
  for (let seed = FROM; states < STATES; seed++) {
    // Most states of one call also occur at the next one. Recovery has the same result for them, but more was promised
    // by then.
    const known = new Map<string, Recovered>();
    for (const { call, disk, promises } of await momentsOf(seed)) {
      for (const { key, disk: state } of disk.crashStates(STATES_MAX, call.number)) {
        let recovered = known.get(key);
        if (recovered === undefined) {
          recovered = await recoveredOf(await openLog(state, { segmentBytes: segmentBytesOf(seed) }));
          known.set(key, recovered);
        }
        const broken = promises.broken(recovered);
        if (broken !== undefined) expect.fail(`seed ${seed}, in call ${call.number} (${call.kind}): ${broken}`);
        states++;
      }
    }
    different += known.size;
  }
  console.info(`${states} crash states, ${different} of them different`);
});
