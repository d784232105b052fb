/** Which accepted losses the restore of an archive takes back. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { LOSS_NUMBER_MIN, NEVER } from '../../src/protocol/index.ts';
import { FolderStore } from '../../src/stores/folder-store.ts';
import { findPartitions } from '../../src/tools/archive/contents.ts';
import { surveyTopic } from '../../src/tools/archive/topic-survey.ts';
import { CLUSTER_ID, putObject } from '../tools/archive/support/objects.ts';

test('lost records that return also undo the later losses of their partition, and no others', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-losses-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const store = new FolderStore(join(folder, CLUSTER_ID));
  const first = { clusterId: CLUSTER_ID, number: 7, firstOffsets: [] };
  const loss = (id: number, ...firstOffsets: number[]) => ({ ...first, number: LOSS_NUMBER_MIN + id, firstOffsets });
  const earlier = loss(0, 4, NEVER);
  const elsewhere = loss(2, NEVER, 2);
  await putObject(store, 0, 20, { described: { partitions: 2, timelines: [first, earlier] } });
  const timelines = [first, earlier, loss(1, 15, NEVER), elsewhere, loss(3, 25, NEVER)];
  await putObject(store, 0, 4, { partition: 1, described: { catalogIndex: 2, timelines } });
  const { described } = await surveyTopic(store, await findPartitions(store), { topic: 't', without: [] });
  expect(described!.timelines).toEqual([first, earlier, elsewhere]);
});
