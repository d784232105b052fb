/** Filters the results of operations that any caller may run, down to what that caller may see. */
import {
  isCovered,
  mayDescribeTopic,
  mayKnowTopic,
  type OperationsWith,
  type ResultOf,
  type Rights,
  type TopicInfo,
} from '../../protocol/index.ts';

export const VISIBLE: {
  readonly [Name in OperationsWith<'find' | 'listed' | 'inspect'>]: (
    result: ResultOf<Name>,
    rights: Rights,
  ) => ResultOf<Name>;
} = {
  listTopics: ({ topics }, rights) => ({
    topics: topics.filter(({ name }) => mayKnowTopic(rights, name)).map((topic) => visibleTopic(topic, rights)),
  }),
  describeTopic: visibleTopic,
  listPrepared: (result, rights) => ({
    ...result,
    prepared: result.prepared.filter(({ outbox }) => maySeeAll(rights) || isCovered(rights.names, outbox)),
  }),
  listGroups: (result, rights) => {
    if (maySeeAll(rights)) return result;
    return { ...result, groups: result.groups.filter(({ group }) => isCovered(rights.names, group)) };
  },
  describeGroup: (result, rights) => ({
    ...result,
    consumers: result.consumers.map((consumer) => {
      return { ...consumer, topics: consumer.topics.filter((topic) => mayKnowTopic(rights, topic)) };
    }),
    partitions: result.partitions.filter(({ topic }) => mayDescribeTopic(rights, topic)),
  }),
  cluster: (result, rights) => {
    if (maySeeAll(rights)) return result;
    // With the id of its disk, a stranger could pose as a node.
    return { ...result, nodes: result.nodes.map((node) => ({ ...node, diskUuid: undefined, machine: undefined })) };
  },
};

/** A permission on some streams shows the partitions, but not how many records they hold. */
function visibleTopic(topic: TopicInfo, rights: Rights): TopicInfo {
  if (mayDescribeTopic(rights, topic.name)) return topic;
  const { name, id, streams, partitions } = topic;
  const blank = partitions.map(({ streamsFrom: _, ...partition }) => ({ ...partition, earliest: 0, tail: 0 }));
  const retention = { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined };
  return { name, id, streams, retention, partitions: blank };
}

function maySeeAll({ admin, monitor }: Rights): boolean {
  return admin === true || monitor === true;
}
