/** Gives a topic the gap of a restore, without a backup. */
import type { Admin } from '../../src/client/index.ts';

/** The next append to each partition skips from its tail to a far higher offset. @returns that offset. */
export async function skipOffsets({ admin }: { readonly admin: Pick<Admin, 'run'> }, topic: string): Promise<number> {
  const { id, timelines: history } = await admin.run('describeTopic', { topic });
  const clusterId = (await admin.run('cluster', {})).clusterId!;
  const timelines = history ?? [{ clusterId, number: id, firstOffsets: [] }];
  const mirror = { source: 'elsewhere', clusterId: 'e'.repeat(32), topicId: id, epoch: timelines.length };
  await admin.run('setMirror', { topic, mirror, timelines, again: true });
  const promoted = await admin.run('promoteTopic', { topic, forgetSource: true, keepOffsets: false });
  return promoted.timelines!.at(-1)!.resumesAt!;
}
