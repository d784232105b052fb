/** `logdrive topic rm`. Without --yes it shows what would be lost, and asks. With --yes it sends only the deletion. */
import { UsageError } from '../../src/base/usage-error.ts';
import { previewDeletion } from '../../src/client/admin/deletion-preview.ts';
import { type Client, LogError } from '../../src/client/index.ts';
import { relatedTopicsOf } from '../../src/protocol/index.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../cli/command.ts';
import { requestTimeoutMs, withClient } from '../cli/open-client.ts';

export const topicRemove: Command = {
  flags: {
    ...CLIENT_FLAGS,
    yes: { kind: 'switch', short: 'y', description: 'Delete without confirmation.' },
    'with-related': { kind: 'switch', description: 'Also delete TOPIC.steps and TOPIC.dead.' },
  },
  run: async (invocation) => {
    const topic = invocation.argument('topic');
    const withRelated = invocation.isOn('with-related');
    const others = withRelated ? relatedTopicsOf(topic) : [];
    const related = withRelated ? ` with ${others.join(' and ')}` : '';
    const mustAsk = !invocation.isOn('yes');
    if (mustAsk && invocation.process.stdin.isTTY !== true) {
      throw new UsageError(`standard input is not a terminal: deleting ${topic} requires --yes`);
    }
    await withClient(invocation, async (client) => {
      if (mustAsk) {
        await showLosses(invocation, client, [topic, ...others]);
        await confirm(invocation, topic, related);
      }
      await client.admin.deleteTopic(topic, { withRelated });
      invocation.terminal.info(`Deleted ${topic}${related && `,${related} if they existed`}.`);
    });
  },
};

async function showLosses(invocation: Invocation, { admin }: Client, topics: readonly string[]): Promise<void> {
  for (const topic of topics) {
    try {
      const lines = await previewDeletion(admin, topic, AbortSignal.timeout(requestTimeoutMs(invocation)));
      invocation.terminal.warn([`Topic ${topic}`, ...lines].join('\n  '));
    } catch (error) {
      // --with-related deletes those of the topics that exist.
      if (topics.length === 1 || !LogError.is(error) || error.code !== 'TOPIC_NOT_FOUND') throw error;
    }
  }
}

/** @throws UsageError unless the user types the name of the topic. */
async function confirm(invocation: Invocation, topic: string, related: string): Promise<void> {
  const what = `${invocation.terminal.bold(topic)} and all of its records${related && `, together${related}`}`;
  const answer = await askForName(invocation, `Delete ${what}?`);
  if (answer !== topic) throw new UsageError(`${topic} was not deleted: the name typed was '${answer}'`);
}

export async function askForName(
  { process }: Invocation,
  question: string,
  name = 'the name of the topic',
): Promise<string> {
  const { createInterface } = await import('node:readline');
  const prompt = createInterface({ input: process.stdin, output: process.stderr });
  const answer = await new Promise<string>((resolve) => {
    // Ctrl-C and Ctrl-D close the prompt without an answer.
    prompt.once('close', () => resolve(''));
    prompt.question(`${question} Type ${name}: `, resolve);
  });
  prompt.close();
  return answer;
}
