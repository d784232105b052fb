/** Random fetches of one session, between appends and trims. Some repeat partitions, or have a wrong epoch. */
import { batchOf, produceRequest } from '../../server/kafka/support/requests.ts';
import { SESSIONS_VERSION } from '../../server/kafka/support/session-client.ts';
import { both, type Pair, type Side } from './pair.ts';

export async function compareSessions(pair: Pair, topic: string, steps: number): Promise<void> {
  const { random } = pair;
  const tails = [0, 0, 0];
  await pair.ask('CreateTopics', { topics: [{ name: topic, numPartitions: tails.length, replicationFactor: 1 }] });
  await pair.settle();
  const metadata = await both((side) => pair.wires[side].ask('Metadata', { topics: [{ name: topic }] }));
  let version = pair.version('Fetch', SESSIONS_VERSION);
  let ids = [0, 0];
  let epoch = 0;
  const somePartitions = () => Array.from({ length: random.below(4) }, () => random.pick([0, 0, 1, 1, 2, 2, 7]));

  const fetch = async () => {
    const sessionEpoch = random.chance(0.8) ? epoch : random.pick([-1, 0, epoch + 2]);
    if (sessionEpoch <= 0) version = pair.version('Fetch', SESSIONS_VERSION);
    const partitions = somePartitions().map((partition) => {
      const fetchOffset = random.chance(0.7) ? (tails[partition] ?? 0) : random.pick([0, 1, 9_999]);
      return { partition, fetchOffset, partitionMaxBytes: 1 << 20 };
    });
    const forgotten = random.chance(0.4) ? somePartitions() : [];
    const request = (side: Side) => {
      const { topicId } = metadata[side].topics[0];
      const topics = [partitions.slice(0, 2), partitions.slice(2)].map((part) => ({
        topic,
        topicId,
        partitions: part,
      }));
      const forgottenTopicsData = [{ topic, topicId, partitions: forgotten }];
      return { sessionId: ids[side], sessionEpoch, topics, forgottenTopicsData };
    };
    const responses = await pair.ask(
      'Fetch',
      request,
      random.chance(0.95) ? version : pair.version('Fetch', SESSIONS_VERSION),
    );
    if (responses[0].errorCode !== 0) return;
    ids = responses.map(({ sessionId }) => sessionId);
    epoch = ids[0] === 0 ? 0 : sessionEpoch + 1;
  };
  const append = async () => {
    const partition = random.below(tails.length);
    await pair.ask('Produce', produceRequest(topic, batchOf([`v${tails[partition]!++}`]), partition));
  };
  const trim = async () => {
    const partitions = [{ partitionIndex: random.below(tails.length), offset: -1 }];
    await pair.ask('DeleteRecords', { topics: [{ name: topic, partitions }], timeoutMs: 600_000 });
  };
  for (let step = 0; step < steps; step++) await (random.chance(0.05) ? trim : random.pick([fetch, fetch, append]))();
}
