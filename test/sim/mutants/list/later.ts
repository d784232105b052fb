/** Mistakes in the delivery of delayed records and outbox transactions. */
import type { TestedMutant } from '../mutant.ts';

const LEADER = 'src/features/later/leader.ts';
const DUE_BATCHES = 'src/features/later/due-batches.ts';
const BUCKET = 'src/features/later/bucket-rows.ts';
const MACHINE = 'src/features/later/machine/later.ts';
const OUTBOX = 'src/features/later/outbox/leader.ts';
const test = 'test/features/later/steps.test.ts';
const outboxTest = 'test/features/later/outbox-steps.test.ts';

export const TESTED_LATER_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'later-not-awaited',
    mistake: 'A round reads a bucket while records that are due in it are still being appended.',
    test,
    edits: [{ file: LEADER, from: '.filter(([, dueMs]) => dueMs <= closedMs)', to: '.slice(0, 0)' }],
  },
  {
    id: 'later-present-open',
    mistake: 'A leader accepts what is due at a time that it has closed.',
    test,
    edits: [{ file: LEADER, from: 'Math.max(wantedMs, this.#closedMs + 1)', to: 'wantedMs' }],
  },
  {
    id: 'later-half-a-minute',
    mistake: 'A batch is chosen from a bucket of which a part is still to be read.',
    test,
    edits: [
      {
        file: DUE_BATCHES,
        from: 'const loaded = await cache.load(bucket, untilMs);\n      const bytesMax',
        to: 'const reading = cache.load(bucket, untilMs); const loaded = await Promise.race([reading, cache.peek(bucket)]); const bytesMax',
      },
      {
        file: 'src/features/later/bucket-cache.ts',
        from: 'evict(bucket: number): void {',
        to: 'async peek(bucket: number): Promise<Bucket> { return this.#loaded.get(bucket)!; }\n  evict(bucket: number): void {',
      },
    ],
  },
  {
    id: 'later-unsorted',
    mistake: 'Records are sent in the order in which they were accepted.',
    test,
    edits: [
      {
        file: BUCKET,
        from: 'this.#difference(a, b, DUE_MS) || ',
        to: '',
      },
    ],
  },
  {
    id: 'later-relayed-first',
    mistake: 'A batch counts as sent before the topic has it.',
    test,
    edits: [
      {
        file: 'src/broker/appends/delivery.ts',
        from: 'const result = await append();',
        to: 'await source.complete(batch, id, undefined); const result = await append();',
      },
    ],
  },
  {
    id: 'later-clock-not-followed',
    mistake: 'When the clock goes back, new records count as sent.',
    test,
    edits: [
      { file: LEADER, from: 'Math.max(wantedMs, this.#closedMs + 1)', to: 'wantedMs' },
      { file: LEADER, from: 'if (isBack || machine', to: 'if (machine' },
    ],
  },
  {
    id: 'later-old-choice',
    mistake: 'A batch that was chosen before the clock went back hides what is accepted after that.',
    test,
    edits: [{ file: MACHINE, from: 'command.rewinds !== this.#rewinds || ', to: '' }],
  },
  {
    id: 'later-deleted-too-soon',
    mistake: 'A bucket is deleted while a batch of it is in flight.',
    test,
    edits: [{ file: LEADER, from: 'bucket < current - KEPT_BUCKETS && isDone(bucket)', to: 'bucket < current' }],
  },
  {
    id: 'later-trimmed-too-soon',
    mistake: 'Old records are trimmed before those that were not copied are sent.',
    test,
    edits: [{ file: LEADER, from: 'first > this.#relocator.copied.bucket', to: 'first > 0' }],
  },
  {
    id: 'later-held-not-copied',
    mistake: 'The log is trimmed although the due records of a demoted topic were not copied.',
    test: 'test/features/later/demoted-target.test.ts',
    edits: [
      { file: 'src/features/later/held-buckets.ts', from: 'await this.#copyPending(target, bucket, before);', to: '' },
    ],
  },
  {
    id: 'aborted-without-fence',
    mistake: 'A batch is aborted although an earlier request may still append it.',
    test: 'test/broker/delivery.test.ts',
    edits: [{ file: 'src/broker/appends/delivery.ts', from: "isFirst && result.outcome === 'none'", to: 'true' }],
  },
  {
    id: 'later-key-overtaken',
    mistake: 'A batch overtakes a blocked one with the same key.',
    test: 'test/features/later/streams-full.test.ts',
    edits: [{ file: 'src/features/later/blocked-keys.ts', from: 'if (isBlocked) this.block(delayed);', to: '' }],
  },
  {
    id: 'later-overtakes-early',
    mistake: 'A batch overtakes although the clock has gone back before its due time, and can still be canceled.',
    test: 'test/features/later/streams-full.test.ts',
    edits: [
      { file: 'src/features/later/due-batches.ts', from: 'if (!isOutOfOrder) return false;', to: 'return false;' },
    ],
  },
  {
    id: 'later-too-late-unconfirmed',
    mistake: 'A deposed leader answers that a cancel is too late, although its successor commits the cancellation.',
    test: 'test/features/later/deposed-leader.test.ts',
    edits: [{ file: LEADER, from: 'await expectLeading(this.#parts.log);\n    return false;', to: 'return false;' }],
  },
  {
    id: 'outbox-unknown-while-recovering',
    mistake: 'A node that is still recovering reports a prepared transaction as missing.',
    test: 'test/features/later/outbox-recovery.test.ts',
    edits: [{ file: 'src/broker/topics/find-internal-topic.ts', from: 'routes.expectMember();', to: '' }],
  },
  {
    id: 'outbox-unknown-while-lagging',
    mistake: 'A node whose catalog lags reports a prepared transaction as missing.',
    test: 'test/broker/find-internal-topic.test.ts',
    edits: [
      { file: 'src/broker/topics/find-internal-topic.ts', from: '|| (await catchUp(context));', to: '|| name !== "";' },
    ],
  },
  {
    id: 'outbox-two-batches',
    mistake: 'The records of a transaction are committed before its verdict.',
    test: outboxTest,
    edits: [
      {
        file: OUTBOX,
        from: 'await later.commit(parts, [...verdict, ...marks], TRACKED_MS);',
        to: 'await later.commit(parts, [], TRACKED_MS); await this.#write([...verdict, ...marks]);',
      },
    ],
  },
  {
    id: 'outbox-two-verdicts',
    mistake: 'Two verdicts for one transaction are worked on at a time.',
    test: outboxTest,
    edits: [{ file: OUTBOX, from: 'this.#locks.get(name) ?? this.#loaded', to: 'this.#loaded' }],
  },
  {
    id: 'outbox-late-commit-refused',
    mistake: 'commit() gives up on records that an operator has rolled back.',
    test: 'test/testing/outbox-transactions.test.ts',
    edits: [{ file: 'src/client/outbox/prepared.ts', from: '!isDecided(error) || this.#isRolledBack', to: 'error' }],
  },
  {
    id: 'outbox-trimmed',
    mistake: 'The log is trimmed although a transaction waits there for its verdict.',
    test: outboxTest,
    edits: [{ file: LEADER, from: 'Math.min(wanted, keptFrom())', to: 'wanted' }],
  },
];
