import { describe, expect, test } from 'vitest';
import { mustRaise } from '../../src/broker/feature-level.ts';
import { errorOf, failureOf, LogError, objectOf } from '../../src/protocol/index.ts';
import { isTooOld, isUnknownField } from '../../src/protocol/refusals.ts';
import { problemOf } from '../../src/server/http/problem.ts';

function thrownBy(action: () => unknown): LogError {
  try {
    action();
  } catch (error) {
    return errorOf(failureOf(error as LogError));
  }
  throw new Error('Nothing was thrown.');
}

const withoutDetails = ({ code, message }: LogError) => new LogError(code, message);
const reworded = ({ code, details }: LogError) => new LogError(code, 'Other words.', { details });
const fieldsOverHttp = (error: LogError) => Object.keys(JSON.parse(problemOf(error).body));

describe('the refusal of an unknown field', () => {
  const error = thrownBy(() => objectOf({ partial: true }, ['topic'], 'the request'));

  test('is recognized by its details, and by its message if the node sends none', () => {
    for (const form of [reworded(error), withoutDetails(error)]) {
      expect([isUnknownField(form, 'partial'), isUnknownField(form, 'part')]).toEqual([true, false]);
    }
  });

  test('keeps the words that released clients match, and the fields that released HTTP clients know', () => {
    expect(error.message).toContain('unknown member "partial"');
    expect(fieldsOverHttp(error)).toEqual(fieldsOverHttp(withoutDetails(error)));
  });
});

describe('the refusal of a feature level', () => {
  const [old, held, down] = [{ featureLevel: 0 }, { featureLevelMax: 0 }, { isUp: false }];
  const refusalWith = (peers: object[]) => {
    const list = peers.map((peer, at) => ({ id: `n${at + 2}`, isUp: true, version: '1', featureLevel: 1, ...peer }));
    const catalog = { level: 0, nodes: [{ id: 'n1' }, ...list] };
    const parts = { nodeId: 'n1', options: {}, directory: { initialLevel: 0 }, peers: { list }, host: { catalog } };
    return thrownBy(() => mustRaise(parts as never, 1));
  };

  test.each([
    ['an old node', [old], true, 'upgrade first'],
    ['an old node and one that is down', [old, down], true, 'upgrade first'],
    ['a node that holds the level', [held], true, 'featureLevelMax'],
    ['a node that is down', [down], false, 'cannot be reached'],
  ])('is classified alike by details and by message for %s', (_, peers, isLasting, words) => {
    const error = refusalWith(peers);
    expect([isTooOld(reworded(error)), isTooOld(withoutDetails(error))]).toEqual([isLasting, isLasting]);
    expect(error.message).toContain(words);
    expect(fieldsOverHttp(error)).toEqual(fieldsOverHttp(withoutDetails(error)));
  });
});
