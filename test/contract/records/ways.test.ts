/**
 * Whatever an entrance has accepted takes every way unchanged. The gate has each pair of record, entrance and way, and
 * the long suite has the full product. The records of one way share a node, and a topic of each kind.
 */
import { expect, test } from 'vitest';
import { giveStores } from '../../archive/support/stores.ts';
import { within } from '../../support/eventually.ts';
import { pairwise } from '../../support/pairwise.ts';
import { ENTRANCES, enter, limitOn, topicsFor } from './entrances.ts';
import { leftOf } from './gaps.ts';
import { type Content, KINDS, shown, type TopicKind } from './records.ts';
import { Site } from './site.ts';
import { type Source, WAYS, type Way } from './ways.ts';

const ACCEPTED = Object.entries(KINDS).flatMap(([record, kind]) =>
  Object.entries(ENTRANCES).flatMap(([name, entrance]) =>
    limitOn(kind, entrance) === undefined ? [{ record, entrance: name, topics: topicsFor(kind, entrance) }] : [],
  ),
);
const ROWS = Object.entries(WAYS).flatMap(([way, { topics: allowed }]) =>
  ACCEPTED.flatMap(({ topics, ...row }) => {
    const topic = topics.find((kind) => allowed?.includes(kind) ?? true);
    return topic === undefined ? [] : [{ ...row, way, topic }];
  }),
);

type Row = (typeof ROWS)[number];

async function fill(site: Site, kind: TopicKind, rows: readonly Row[]): Promise<Source> {
  const topic = await site.newTopic(kind);
  const records: Content[] = [];
  for (const row of rows) {
    const [sent] = await enter(site, topic, KINDS[row.record]!, ENTRANCES[row.entrance]!);
    records.push(sent);
  }
  return { site, topic, kind, records };
}

/** The rows whose records have not arrived as they should, and the records that no row explains. */
function differences(way: Way, { kind, records }: Source, rows: readonly Row[], arrived: readonly Content[]): object {
  const unexpected = arrived.map(shown);
  const missing: string[] = [];
  for (const [at, record] of records.entries()) {
    const isSuperseded = way.compacts && records.slice(at + 1).some(({ key }) => key && record.key?.equals(key));
    const left = isSuperseded ? undefined : leftOf(record, way.gaps, kind);
    if (left === undefined) continue;
    const index = unexpected.indexOf(shown(left));
    if (index === -1) missing.push(`${rows[at]!.record} from ${rows[at]!.entrance}: ${shown(left)}`);
    else unexpected.splice(index, 1);
  }
  return { missing, unexpected };
}

test.each([...Map.groupBy(pairwise(ROWS), ({ way }) => way)])('%s', async (name, rows) => {
  const way = WAYS[name]!;
  const store = way.hasStore && giveStores();
  const site = await Site.start({ config: way.config });
  const sources = new Map<Source, readonly Row[]>();
  for (const [kind, some] of Map.groupBy(rows, ({ topic }) => topic)) sources.set(await fill(site, kind, some), some);

  for (const [source, some] of sources) {
    const arrived = await within(way.follow({ ...source, store }), {
      what: 'the end of the way',
      timeoutMs: way.takesMs ?? 60_000,
    });
    expect.soft(differences(way, source, some, arrived), source.kind).toEqual({ missing: [], unexpected: [] });
  }
});
