/**
 * A reader of a compacted topic that returns late. It notes the tombstones that no later record can supersede, and
 * resumes at each of them after a while. It must then get the tombstone, or be told that it has missed a deletion.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { Violation } from '../invariants/view.ts';
import { failure, orUndefined, type SimClient } from './client-world.ts';
import { sightingOf } from './records.ts';

const PATIENCE_MS = 3_000;

export async function returnLate(it: SimClient, name: string): Promise<void> {
  const { world, random } = it;
  const topic = it.sdk.topic(name, utf8);
  /** The offsets of the tombstones that were there when they were last read. */
  const offsets = new Set<number>();
  while (!world.isOver) {
    await it.sleep(random.below(600));
    it.countOperation();
    const page = await orUndefined(topic.read({ from: { last: 100 } }));
    for (const record of page?.records ?? []) {
      // A reader at offset 0 has no state from which a key could be deleted.
      if (record.isNull === true && record.key === sightingOf(record).value && record.offset > 0)
        offsets.add(record.offset);
    }
    if (offsets.size === 0) continue;
    const offset = random.pick([...offsets]);
    if (await isGone(it, name, offset)) offsets.delete(offset);
  }
}

/** @throws Violation if the tombstone is gone without a notice. */
async function isGone(it: SimClient, name: string, offset: number): Promise<boolean> {
  const leaving = new AbortController();
  const timer = it.process.env.timers.after(PATIENCE_MS, () => leaving.abort());
  const range = { from: { offset }, to: { offset: offset + 1 }, partitions: [0], signal: leaving.signal };
  const subscription = it.sdk.topic(name, utf8).subscribe({ ...range, onMissedDeletions: 'error' });
  try {
    for await (const _ of subscription) return false;
  } catch (error) {
    if (failure(error).kind === 'trimmed') return true;
    const isTold = LogError.is(error) && error.code === 'TRIMMED';
    if (isTold) it.count('missed deletion reported');
    return isTold;
  } finally {
    timer.cancel();
    await subscription.close();
  }
  throw new Violation(`${it.name} has missed the deletion at offset ${offset} of ${name}, and got no notice`);
}
