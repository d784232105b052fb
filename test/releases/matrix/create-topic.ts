/** Creates a topic with a client of any release. */
import type { Client, LogError, TopicSpec } from '../../../src/client/index.ts';

/** On a busy machine, a node stops waiting for the first election, and reports a timeout although the topic exists. */
export async function createTopic({ admin }: Client, spec: TopicSpec): Promise<void> {
  for (let hasTimedOut = false; ; hasTimedOut = true) {
    try {
      await admin.createTopic(spec);
      return;
    } catch (error) {
      // Each release has its own error class.
      const { code } = error as LogError;
      if (code === 'TOPIC_EXISTS' && hasTimedOut) return;
      if (code !== 'TIMEOUT') throw error;
    }
  }
}
