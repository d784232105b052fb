/** Mistakes with records for later: in the leader's side, and in what is sent from there. */
import type { TestedMutant } from '../mutant.ts';

const LEADER = 'src/features/later/later-leader.ts';
const SENDER = 'src/features/later/target-sender.ts';
const MINUTE = 'src/features/later/minute.ts';
const MACHINE = 'src/features/later/machine/later.ts';
const OUTBOX = 'src/features/later/outbox/leader.ts';
const test = 'test/features/later/steps.test.ts';
const outboxTest = 'test/features/later/outbox-steps.test.ts';

export const TESTED_LATER_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'later-not-awaited',
    mistake: 'A round reads a minute while records that are due in it are still being appended.',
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
    mistake: 'A lot is chosen from a minute of which a part is still to be read.',
    test,
    edits: [
      {
        file: SENDER,
        from: 'const loaded = await minutes.load(minute, untilMs);',
        to: 'const reading = minutes.load(minute, untilMs); const loaded = await Promise.race([reading, minutes.peek(minute)]);',
      },
      {
        file: 'src/features/later/minutes.ts',
        from: 'drop(minute: number): void {',
        to: 'async peek(minute: number): Promise<Minute> { return this.#loaded.get(minute)!; }\n  drop(minute: number): void {',
      },
    ],
  },
  {
    id: 'later-unsorted',
    mistake: 'Records are sent in the order in which they were accepted.',
    test,
    edits: [
      {
        file: MINUTE,
        from: 'a.dueMs - b.dueMs || a.id - b.id || b.place - a.place',
        to: 'a.id - b.id || b.place - a.place',
      },
    ],
  },
  {
    id: 'later-relayed-first',
    mistake: 'A lot counts as sent before the topic has it.',
    test,
    edits: [
      {
        file: SENDER,
        from: 'await append({ ...where,',
        to: "await this.#propose({ kind: 'relayed', target, epoch, sequence });\n      await append({ ...where,",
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
    mistake: 'A lot that was chosen before the clock went back hides what is accepted after that.',
    test,
    edits: [{ file: MACHINE, from: 'command.rewinds !== this.#rewinds || ', to: '' }],
  },
  {
    id: 'later-deleted-too-soon',
    mistake: 'A minute is deleted while a lot of it is under way.',
    test,
    edits: [{ file: LEADER, from: 'minute < present - KEPT_MINUTES && isDone(minute)', to: 'minute < present' }],
  },
  {
    id: 'later-trimmed-too-soon',
    mistake: 'Old records are trimmed before those that were not copied are sent.',
    test,
    edits: [{ file: LEADER, from: 'first > this.#mover.copied.minute', to: 'first > 0' }],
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
    edits: [{ file: OUTBOX, from: 'this.#steps.get(name) ?? this.#loaded', to: 'this.#loaded' }],
  },
  {
    id: 'outbox-trimmed',
    mistake: 'The log is trimmed although a transaction waits there for its verdict.',
    test: outboxTest,
    edits: [{ file: LEADER, from: 'Math.min(wanted, keptFrom())', to: 'wanted' }],
  },
];
