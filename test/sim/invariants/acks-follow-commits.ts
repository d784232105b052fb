/**
 * A producer gets the ack for a batch only when the batch is committed. The same holds for a duplicate of it, however
 * old. Checked when the ack is sent: clients would notice an early ack only if the batch is lost later.
 * A fence is acknowledged only when it is committed and the batch that it keeps out is not.
 */
import { type Invariant, Violation } from './view.ts';

export function acksFollowCommits(): Invariant {
  /** The next sequence after the last applied batch, by group, producer and epoch. */
  const applied = new Map<string, number>();
  return {
    applied({ id }, { producer, recordCount }) {
      if (producer === undefined) return;
      const key = `${id}/${producer.id}/${producer.epoch}`;
      applied.set(key, Math.max(applied.get(key) ?? 0, producer.sequence + recordCount));
    },
    answered({ id, commit }, { producer, recordCount, isFence, outcome }) {
      if (outcome.kind !== 'appended') return;
      // The index is 0 for a duplicate so old that its position is no longer known.
      if (outcome.index > commit)
        throw new Violation(`group ${id}: a producer gets an ack for entry ${outcome.index}, committed is ${commit}`);
      if (producer === undefined) return;
      const end = applied.get(`${id}/${producer.id}/${producer.epoch}`) ?? 0;
      if (isFence && !outcome.isDuplicate) {
        if (end <= producer.sequence && applied.has(`${id}/${producer.id}/${producer.epoch + 1}`)) return;
        throw new Violation(`group ${id}: a producer gets a false ack for a fence at sequence ${producer.sequence}`);
      }
      if (producer.sequence + recordCount <= end) return;
      throw new Violation(
        `group ${id}: a producer gets an ack for sequence ${producer.sequence} of epoch ${producer.epoch}, ` +
          `of which ${end} is committed`,
      );
    },
  };
}
