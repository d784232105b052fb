import { describe, expect, test } from 'vitest';
import { Plan } from './plan.ts';
import { EXIT_CODES, replayCommand, runSeed } from './run-seed.ts';
import { shrink } from './shrink.ts';

/** A short run without any faults. */
const CALM = { seed: 3, chaosMs: 200, without: [...new Plan({ seed: 3 }).kinds] };

describe('a run', () => {
  test('without faults has no crash and no unknown result', { tags: 'slow' }, async () => {
    const outcome = await runSeed(CALM);
    expect(outcome).toMatchObject({ kind: 'ok', report: { unknown: 0, effects: { 'power cuts': 0, kills: 0 } } });
  });

  test('without one kind of fault keeps the times of the others', { tags: 'slow' }, async () => {
    // The seeds with both kinds change when a kind is added.
    let seed = 1;
    while (!['clock-jump', 'power'].every((kind) => new Plan({ seed }).kinds.includes(kind))) seed += 1;
    const traceOf = async (without: readonly string[]): Promise<string[]> => {
      const lines: string[] = [];
      await runSeed({ seed, chaosMs: 1_500, without, onTrace: (line) => lines.push(line) });
      return lines.flatMap((line) => /FAULT clock-jump/.exec(line)?.input.slice(0, 11) ?? []);
    };
    const all = await traceOf([]);
    expect(all.length).toBeGreaterThan(0);
    const less = await traceOf(['power']);
    // Only the start of the faults may move: the distances after it stay.
    const gaps = (at: readonly string[]): number[] => at.slice(1).map((time, i) => Number(time) - Number(at[i]));
    expect(gaps(less).slice(0, all.length - 1)).toEqual(gaps(all));
  });

  test('has an exit code for each kind of failure, and a command that repeats it', () => {
    expect(new Set(Object.values(EXIT_CODES)).size).toBe(3);
    const options = { seed: 17, nodes: 3, chaosMs: 400, without: ['kill', 'loss'] };
    expect(replayCommand(options)).toBe('npm run sim -- --seed 17 --nodes 3 --chaos-ms 400 --without kill,loss');
  });
});

describe('shrinking', () => {
  test('leaves out everything that the failure does not need', async () => {
    // A run without nodes fails whatever else is left out, so everything is.
    const options = { seed: 3, nodes: 0 };
    const { kinds, chaosMs } = new Plan({ seed: 3 });
    const first = await runSeed(options);
    expect(first.kind).not.toBe('ok');
    if (first.kind === 'ok') return;
    const small = await shrink(options, first.kind, kinds, chaosMs);
    expect(small.options.without).toEqual(kinds);
    expect(small.options.chaosMs).toBeLessThan(chaosMs / 4);
  });
});
