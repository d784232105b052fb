/** Measures what an archive costs the appends and the nodes, and how fast its records are read. */
import { besideReaders, besideUploads, measureUploads } from '../archive/beside.ts';
import { measureHistory } from '../archive/history.ts';
import { RECORD_BYTES, Site } from '../archive/site.ts';
import { durabilityOf } from '../bench-cluster.ts';
import type { Figure } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';

export const archive: Scenario = defineScenario({
  name: 'archive',
  description: 'Archived topics: appends beside uploads and cold readers, a long history, and cold reads.',
  options: {
    seconds: { default: 10, least: 0, description: 'seconds of each turn of small appends; 0 skips them' },
    history: { default: 1, least: 0, description: '0 skips the histories of 0.25 GB and 2.5 GB' },
    repeats: { default: 3, least: 1, description: 'turns of small appends, and replacements of a node' },
    delay: { default: 50, least: 0, description: 'ms that the bucket takes for each request' },
  },
  async run(context, { seconds, history, repeats, delay }) {
    const figures: Figure[] = [];
    if (seconds > 0) {
      const site = await Site.start(context, 'appends', delay);
      figures.push(...(await measureUploads(site)));
      figures.push(...(await besideUploads(site, { seconds, repeats })));
      figures.push(...(await besideReaders(site, { seconds, repeats })));
      await site.end();
    }
    if (history > 0) {
      figures.push(...(await measureHistory(await Site.start(context, 'history', delay), repeats)));
    }
    return {
      durability: durabilityOf(3, context.machine.fileSystem),
      figures,
      notes: [`Records are ${RECORD_BYTES} bytes of JSON. The bucket is a model, which keeps its objects in memory.`],
    };
  },
});
