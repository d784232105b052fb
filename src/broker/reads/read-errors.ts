/** The errors of a read from this node's replica. */
import { overloaded, type Route, type Routes } from '../../node/index.ts';
import { ArchiveAway, type OffsetOutcome, type Unreadable } from '../../partition/index.ts';
import { LogError } from '../../protocol/index.ts';
import { notIndexed, withoutStreams } from '../appends/append-errors.ts';

export function outOfRange(route: Route, offset: number, earliest: number, tail: number): LogError {
  const details = { topic: route.topic.name, partition: route.partition.partition, offset, earliest, tail };
  return new LogError(
    'OUT_OF_RANGE',
    `Offset ${offset} is past the tail of topic "${route.topic.name}", which is ${tail}.`,
    { details },
  );
}

/** The error for a node that is stopping or a topic that is being deleted. A retry goes to another replica. */
export function closedPartition(routes: Routes): LogError {
  return routes.noLeader('The partition was closed on this node while it was read.');
}

export function unreadable(
  route: Route,
  where: string,
  details: { readonly offset?: number },
  unreadable: Unreadable,
): LogError {
  const { file, position, archiveProblem } = unreadable;
  const { name } = route.topic;
  if (unreadable.kind === 'busy' && archiveProblem !== undefined) return new ArchiveAway(archiveProblem);
  if (unreadable.kind === 'busy') return overloaded(`too many files are open on this node to read from ${file}`);
  const what =
    archiveProblem === undefined
      ? `Stored bytes of topic "${name}" ${where} are damaged on this node, and no peer could supply them.`
      : `Archived bytes of topic "${name}" ${where} were altered. Restore the object ${file} in the store.`;
  const location = { ...(file === undefined ? {} : { file }), ...(position === undefined ? {} : { position }) };
  return new LogError('STORAGE_CORRUPT', what, { details: { topic: name, ...details, ...location } });
}

export function offsetIn(routes: Routes, route: Route, where: string, outcome: OffsetOutcome): number {
  switch (outcome.kind) {
    case 'offset':
      return outcome.offset;
    case 'closed':
      throw closedPartition(routes);
    case 'busy':
    case 'damaged':
      throw unreadable(route, where, {}, outcome);
    default:
      return outcome satisfies never;
  }
}

export function withoutIndex({ topic }: Route): LogError {
  return topic.streams ? notIndexed() : withoutStreams(topic.name);
}
