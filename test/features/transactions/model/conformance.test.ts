/** The real state machine answers any sequence of requests as the model's home does, and commits the same content. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  COMMAND,
  type Command,
  type KafkaCommit,
  type Outcome,
  type Refusal,
  TransactionMachine,
} from '../../../../src/features/transactions/machine/index.ts';
import { encode } from '../../../../src/machines/index.ts';
import { amount, firstSeed } from '../../../support/amount.ts';
import { applyAtHome, close, type Result } from './home.ts';
import { type Answer, INPUTS, type Request, RULES, type State } from './state.ts';

const KINDS = ['init', 'add', 'produce', 'offsets', 'commit', 'abort', 'timeout', 'finish'] as const;
const STEP = fc.record({
  kind: fc.constantFrom(...KINDS, 'add', 'produce', 'offsets', 'commit', 'commit', 'finish', 'finish'),
  /** The distances from the present epoch, and from the due sequence number or transaction. */
  epoch: fc.constantFrom(0, 0, 0, 0, 0, 0, 1, -2),
  lag: fc.constantFrom(0, 0, 0, 1),
  input: fc.nat(INPUTS.length - 1),
  isSaved: fc.boolean(),
});
type Step = typeof STEP extends fc.Arbitrary<infer Value> ? Value : never;
const ERRORS: Partial<Record<Refusal, Answer['error']>> = { fenced: 'fenced', state: 'fatal' };

function resultOf({ refusal, commit, epoch }: Outcome): Result {
  if (refusal === 'busy') return 'busy';
  if (refusal !== undefined) return { error: ERRORS[refusal] ?? 'abortable' };
  if (commit !== undefined) return 'pending';
  return epoch === undefined ? {} : { epoch };
}

function commandOf({ kind, id, epoch, sequence, input, claimant, isSaved = false }: Request, opened: number): Command {
  const writer = { id, producerId: epoch === null ? 0 : 7, epoch: epoch ?? 0 };
  const [partition, next] = INPUTS[input!]!;
  const rows = [{ topicId: 1, partition, next, term: 0, grant: 0, from: 0, note: '', isSaved }];
  if (kind === 'init') return { kind, ...writer, timeoutMs: 1, freshId: 7 };
  if (kind === 'add') return { kind: 'open', ...writer };
  if (kind === 'produce') return { kind: 'stage', ...writer, target: 1, count: 1, bytes: 1, sequence: sequence! };
  if (kind !== 'offsets') return { kind: 'end', ...writer, isCommit: kind === 'commit', opened };
  return { kind: 'claim', ...writer, claim: { group: 'g', consumer: 'm', generation: claimant!.generation, rows } };
}

/** The epoch and the lag of a step are relative to the state of the model. */
function requestOf(step: Step & Pick<Request, 'kind'>, model: State['homes'][string] | undefined): Request {
  const { kind, epoch: distance, lag, input, isSaved } = step;
  return {
    ...({ kind, id: 'a', hop: 'home', waiter: null, tag: '', input, isSaved } as const),
    epoch: kind === 'init' && lag === 1 ? null : Math.max(0, model!.epoch + distance),
    sequence: Math.max(0, (model?.sequence ?? 0) - lag),
    claimant: { member: 1, generation: lag },
    ...(kind === 'commit' && { named: model!.opened - lag }),
  };
}

test('the model has the rules of the code', async () => {
  let laterCommits = 0;
  const run = (steps: Step[]): void => {
    const [machine, state] = [new TransactionMachine(), { homes: {}, net: [] } as Pick<State, 'homes' | 'net'>];
    let index = 0;
    const apply = (command: Command) => machine.apply(encode(COMMAND, command), { index: ++index, appendTimeMs: 1 });
    for (const step of [{ kind: 'init', epoch: 0, lag: 1, input: 0, isSaved: false } as const, ...steps]) {
      const { kind, lag } = step;
      const [model, real] = [state.homes.a, machine.producers.all.get('a')];
      const commit = machine.commits.get(0) as KafkaCommit | undefined;
      if (kind === 'timeout') {
        apply({ kind: 'expire', id: 'a', opened: real!.opened });
        if (model!.phase === 'open') close(model!, 'fenced');
      } else if (kind === 'finish') {
        if (commit === undefined) continue;
        const rows = [0, 1].map((at) => commit.claim.rows.find(({ partition }) => partition === at)?.next ?? 0);
        expect(commit.parts.map(({ sequence }) => sequence)).toEqual(model!.parts.map(({ sequence }) => sequence));
        expect(rows).toEqual(model!.claim?.rows ?? [0, 0]);
        if (model!.opened > 1) laterCommits += 1;
        apply({ kind: 'conclude', slot: 0, serial: commit.serial, verdict: lag === 0 ? 'held' : 'stale' });
        close(model!, lag === 0 ? 'committed' : 'refused');
      } else {
        const request = requestOf({ ...step, kind }, model);
        const outcome = resultOf(apply(commandOf(request, (real?.opened ?? 0) - lag)));
        const expected = applyAtHome(state, request, RULES);
        expect(outcome).toEqual(typeof expected === 'string' ? expected : { ...expected, opened: undefined });
      }
      const { epoch, phase } = state.homes.a!;
      expect(machine.producers.all.get('a')).toMatchObject({ epoch, phase });
    }
  };
  const steps = fc.array(STEP, { minLength: 40, maxLength: 60 });
  await fc.assert(fc.property(steps, run), { numRuns: amount(300, 5_000), seed: firstSeed() });
  expect(laterCommits).toBeGreaterThan(10);
});
