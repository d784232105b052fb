/** The real state machine answers any sequence of requests as the model's home does, and commits the same content. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  COMMAND,
  type Command,
  type KafkaCommit,
  OFFSETS,
  type Producer,
  TransactionMachine,
} from '../../../../../src/features/transactions/machine/index.ts';
import { encode } from '../../../../../src/machines/index.ts';
import { amount, firstSeed } from '../../../../support/amount.ts';
import { atHome } from './brokers.ts';
import { CONTINUE, GROUP, newHome, type Request } from './state.ts';

const WRITER = { id: 'a', producerId: 7, epoch: 0 };
/** A token that names no transaction. */
const STALE = 9_999;
const STEP = fc.record({
  kind: fc.constantFrom<Request['kind'][]>('add', 'add', 'add', 'batch', 'batch', 'offsets', 'commit', 'abort'),
  target: fc.nat(1),
  addsGroup: fc.boolean(),
  /** The distance from the due sequence number or offset. */
  lag: fc.constantFrom(0, 0, 0, 0, 1, 2),
  token: fc.constantFrom('latest', 'latest', 'latest', 'latest', 'latest', 'none', 'stale'),
});

function commandOf({ kind, target, sequence = 0, next = 0 }: Request, token: number, { added }: Producer): Command {
  const targets = [target === GROUP ? OFFSETS : target + 1];
  if (kind === 'add') return added ? { kind, ...WRITER, heard: token, targets } : { kind: 'open', ...WRITER };
  if (kind === 'batch') return { kind: 'stage', ...WRITER, target: target + 1, count: 1, bytes: 1, sequence };
  if (kind === 'abort') return { kind: 'undo', ...WRITER, opened: token };
  if (kind === 'commit') return { kind: 'end', ...WRITER, isCommit: true, opened: token };
  const rows = [{ topicId: 1, partition: target, next, term: 0, grant: 0, from: 0, note: '', isSaved: true }];
  return { kind: 'claim', ...WRITER, claim: { group: 'g', consumer: '', generation: 0, rows } };
}

function contentOf({ parts, claim }: KafkaCommit): object {
  return {
    parts: parts.map(({ target, sequence }) => ({ target: target - 1, sequence })),
    rows: [0, 1].map((input) => claim.rows.find(({ partition }) => partition === input)?.next ?? 0),
  };
}

test('the model has the rules of the code', async () => {
  let commitsAfterAborts = 0;
  const property = fc.property(fc.array(STEP, { minLength: 30, maxLength: 50 }), (steps) => {
    const machine = new TransactionMachine();
    const home = newHome();
    let index = 0;
    const apply = (command: Command) => machine.apply(encode(COMMAND, command), { index: ++index, appendTimeMs: 1 });
    apply({ kind: 'init', ...WRITER, producerId: 0, timeoutMs: 1, freshId: WRITER.producerId });
    const real = machine.producers.all.get(WRITER.id)!;
    for (const { kind, target, addsGroup, lag, token } of steps) {
      const tokenOf = (latest: number): number => ({ latest: home.opened && latest, none: 0, stale: STALE })[token];
      const request: Request = {
        kind,
        target: kind === 'add' && addsGroup ? GROUP : target,
        // The leader compares the records of a repeat, so all batches have the same records here.
        tag: '',
        sequence: Math.max(0, home.sequences[target]! - lag),
        next: Math.max(1, (home.rows[target] || home.position[target]!) + 1 - lag),
        token: tokenOf(home.opened),
      };
      const { refusal, commit } = apply(commandOf(request, tokenOf(real.opened), real));
      const { error, committed } = atHome(home, request, CONTINUE);
      expect(refusal && (kind === 'commit' && refusal === 'refused' ? 'denied' : 'other')).toBe(error);
      expect(commit === undefined).toBe(committed === undefined);
      if (commit !== undefined) {
        expect(committed).toMatchObject(contentOf(commit as KafkaCommit));
        apply({ kind: 'conclude', slot: commit.slot, serial: commit.serial, verdict: 'held' });
        if (home.hasAborted) commitsAfterAborts += 1;
      }
      expect(real.phase).toBe(home.phase);
    }
  });
  await fc.assert(property, { numRuns: amount(300, 5_000), seed: firstSeed() });
  expect(commitsAfterAborts).toBeGreaterThan(10);
});
