/**
 * Checks the part of P26 that copied records keep their append times. A record may have a later time only within a
 * period whose reads the topic refuses, and only a topic that has existed before its mirror may have such a period.
 */
import type { Lineage } from './lineage.ts';
import type { Region } from './region.ts';
import type { World } from './world.ts';

/** To be called after a move, before the lineage continues in the region. */
export function checkCopiedTimes(world: World, lineage: Lineage, region: Region, name: string, isNew: boolean): void {
  const { timelines = [] } = region.topic(name) ?? {};
  const periods = timelines.flatMap(({ untimed }) => untimed ?? []);
  if (isNew && periods.length > 0) world.anomalies.add('other-time', `the new copy ${name} has lost append times`);
  const sources = lineage.partitionsOf(name);
  for (const [partition, { records }] of region.partitionsOf(name).entries()) {
    const originals = new Map(sources[partition]?.records.map(({ offset, appendTimeMs }) => [offset, appendTimeMs]));
    const copiedEnd = timelines.at(-1)?.firstOffsets[partition] ?? 0;
    for (const { offset, appendTimeMs: copiedMs } of records) {
      const originalMs = offset < copiedEnd ? originals.get(offset) : undefined;
      if (originalMs === undefined || originalMs === copiedMs) continue;
      if (periods.some(({ fromMs, untilMs }) => fromMs <= originalMs && originalMs < copiedMs && copiedMs <= untilMs))
        world.count('append time refused');
      else
        world.anomalies.add('other-time', `${name}/${partition}@${offset} has the time ${copiedMs}, not ${originalMs}`);
    }
  }
}
