/** Gives a copy the mark `hasLostRecords` of its source, so that folds on the copy trust no more than on the source. */
import type { Client } from '../../client/index.ts';
import { LogError } from '../../protocol/index.ts';

export async function markLostRecords({ admin }: Client, topic: string, topicId: number): Promise<void> {
  try {
    await admin.run('markLostRecords', { topic, topicId });
  } catch (error) {
    // A node of 0.11.0 lacks the operation, and its cluster cannot store the mark.
    if (!LogError.is(error) || error.code !== 'UNSUPPORTED') throw error;
  }
}
