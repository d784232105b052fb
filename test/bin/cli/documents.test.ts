import { expect, test } from 'vitest';
import { clusterDocument, groupDocument, topicDocument } from '../../../bin/cli/documents.ts';
import { renderDocument } from '../../../bin/cli/render.ts';

const printed = (document: unknown): unknown => JSON.parse(renderDocument('json', document, () => ''));

test('a topic without limits and leader has the same fields as any other', () => {
  const partition = { partition: 0, term: 1, replicas: ['n1'], earliest: 0, tail: 0, state: 'ok' } as const;
  const topic = { name: 't', id: 1, partitions: [partition], retention: {} } as unknown as Parameters<
    typeof topicDocument
  >[0];
  expect(printed(topicDocument(topic))).toEqual({
    name: 't',
    id: 1,
    partitions: [{ ...partition, leader: null }],
    compaction: null,
    retention: { maxBytes: null, maxAgeMs: null, maxRecords: null },
  });
});

test('a node that is not known yet has the same fields as any other', () => {
  const node = { id: 'n1', peerAddress: 'a:1', isUp: false, partitionsLed: 0, state: 'unknown' } as const;
  const cluster = { nodeId: 'n1', nodes: [node] } as unknown as Parameters<typeof clusterDocument>[0];
  expect(printed(clusterDocument(cluster))).toEqual({
    clusterId: null,
    nodeId: 'n1',
    catalogLeader: null,
    nodes: [{ ...node, url: null, diskUuid: null, version: null }],
  });
});

test('the lag of a group is unknown while that of one of its positions is', () => {
  const rows = [{ next: 5, lag: 3, savedAtMs: 20 }, { next: 6, lag: 4, savedAtMs: 10 }, { owner: 'c1' }];
  const partitions = rows.map((row, partition) => ({ topic: 't', partition, ...row }));
  const group = { group: 'g', kind: 'group', consumers: [], partitions } as const;
  expect(groupDocument(group)).toMatchObject({ lag: 7, savedAtMs: 20 });
  const stuck = { topic: 't', partition: 3, next: 0, savedAtMs: 1 };
  expect(groupDocument({ ...group, partitions: [...partitions, stuck] }).lag).toBeUndefined();
});
