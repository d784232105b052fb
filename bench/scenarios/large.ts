/** Measures whether retention and compaction of a large log delay its appends, and how their cost grows. */
import { durabilityOf } from '../bench-cluster.ts';
import { change, compact, RECORD_BYTES, SMALL_SEGMENTS, trim } from '../large/steps.ts';
import { type Figure, figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';

export const large: Scenario = defineScenario({
  name: 'large',
  description: 'Retention and compaction of a large log beside steady appends. A size of 0 skips its step.',
  options: {
    gigabytes: { default: 8, least: 0, description: 'GB that retention removes, in segments of 64 MiB' },
    segments: { default: 4_000, least: 0, description: 'segments of 64 KiB that retention removes' },
    keys: { default: 4_000_000, least: 0, description: 'compacted keys, which are compared with a tenth as many' },
    lag: { default: 8, least: 0, description: 'seconds of compaction.lagMsMax during steady deletions' },
  },
  async run(context, { gigabytes, segments, keys, lag }) {
    const figures: Figure[] = [];
    const add = (name: string, unit: string, value: number, target?: number): void => {
      figures.push(figureOf({ name, unit, better: 'lower', ...(target !== undefined && { target }) }, [value]));
    };
    const trims = [
      { name: `removing ${gigabytes} GB`, records: Math.ceil((gigabytes * 1e9) / RECORD_BYTES), flags: [] },
      { name: `removing ${segments} segments`, records: segments, flags: SMALL_SEGMENTS },
    ];
    for (const { name, records, flags } of trims) {
      if (records === 0) continue;
      const { longestMs, value: untouchedMs } = await trim(context, records, flags);
      add(`${name}: longest append`, 'ms', longestMs);
      add(`${name}: the same, to an untouched topic's`, 'x', longestMs / untouchedMs, 2);
    }
    if (keys > 0) {
      const [few, many] = [await compact(context, Math.ceil(keys / 10)), await compact(context, keys)];
      add(`compacting ${keys} keys: longest append`, 'ms', many.longestMs);
      add(`compacting ${keys} keys: CPU time`, 's', many.value);
      add(`compacting ${keys} keys: the same, to a tenth as many`, 'x', many.value / few.value, 13);
    }
    if (lag > 0) {
      const [updates, deletions] = [await change(context, 'y', lag * 1_000), await change(context, '', lag * 1_000)];
      add('steady deletions: longest append', 'ms', deletions.longestMs);
      add('steady deletions: bytes read', 'MB', deletions.value / 1e6);
      add('steady deletions: the same, to as many updates', 'x', deletions.value / updates.value, 2);
    }
    return {
      durability: durabilityOf(1, context.machine.fileSystem),
      figures,
      notes: ['Each figure is a single sample. CPU time and bytes read include the steady appends.'],
    };
  },
});
