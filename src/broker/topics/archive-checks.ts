/**
 * Refuses a request that would turn on a topic's archive, or combine it with a feature that excludes it. The catalog
 * decides again when it applies the entry. These checks name the cause.
 */
import { ask, type Gossip } from '../../cluster/index.ts';
import {
  type ArchiveCandidate,
  type ArchiveObstacle,
  type CatalogTopic,
  obstacleToArchive,
} from '../../machines/index.ts';
import type { BrokerOptions, NodeContext } from '../../node/index.ts';
import { LogError } from '../../protocol/index.ts';

export interface ArchiveCheckParts extends Pick<NodeContext, 'nodeId' | 'host' | 'peers'> {
  readonly options: Pick<BrokerOptions, 'durableStreamsTopic'>;
  readonly gossip: Gossip;
}

const STATUS_MS = 2_000;
const OBSTACLES: Readonly<Record<ArchiveObstacle | 'durable-streams', string>> = {
  internal: 'it is an internal topic.',
  compaction: 'it is compacted, and compaction cannot rewrite archived records.',
  queues: 'it has work queues, which read old records. Delete the queues first.',
  'job-options': 'it has had jobs with options. Use another topic.',
  'dead-letters': 'a work queue sends its dead letters there. Change the deadLetters of that queue first.',
  steps: "it holds the steps of another topic's work queues.",
  streams: 'it has streams.',
  'durable-streams': 'it serves the Durable Streams protocol, whose appends read old records.',
};

/** @throws LogError INVALID */
export function expectArchivable({ host, options }: ArchiveCheckParts, topic: ArchiveCandidate): void {
  // The catalog does not know this setting of a node, so the protocol also refuses an archived topic by itself.
  const isDurable = topic.streams === true && topic.name === options.durableStreamsTopic;
  const obstacle = isDurable ? 'durable-streams' : obstacleToArchive(topic, host.catalog.topics());
  if (obstacle === undefined) return;
  const what = `Topic "${topic.name}" cannot be archived: ${OBSTACLES[obstacle]}`;
  throw new LogError('INVALID', what, { details: { topic: topic.name } });
}

/**
 * A node without a store could neither upload nor read archived records. Members that are down cannot be asked, and
 * the overview reports them once they are back.
 * @throws LogError INVALID if a running member has no store
 */
export async function expectStores(parts: ArchiveCheckParts): Promise<void> {
  const { nodeId, host, peers, gossip } = parts;
  const hasStore = async (id: string): Promise<boolean> => {
    if (id === nodeId) return host.downloads !== undefined;
    return (await ask(peers, id, 'status', gossip.about([]), { timeoutMs: STATUS_MS })).head.hasStore === true;
  };
  const running = host.catalog.nodes.map(({ id }) => id).filter((id) => id === nodeId || peers.isUp(id));
  const answers = await Promise.allSettled(running.map(hasStore));
  // A member that does not answer counts as down.
  const lacking = answers.flatMap((answer, at) => (answer.status === 'fulfilled' && !answer.value ? running[at]! : []));
  if (lacking.length === 0) return;
  const what = `The archive needs a store, and archive.url is not set on ${lacking.join(', ')}.`;
  throw new LogError('INVALID', `${what} Give all nodes the same archive.url.`);
}

/** @param excluded What the topic cannot have. @throws LogError INVALID if the topic is archived. */
export function expectNoArchive({ name, archive }: CatalogTopic, excluded: string): void {
  if (archive === undefined) return;
  const what = `Topic "${name}" is archived, so it cannot have ${excluded}. Use another topic.`;
  throw new LogError('INVALID', what, { details: { topic: name } });
}
