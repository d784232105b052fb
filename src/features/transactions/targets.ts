/** The checks of the topics that a transaction appends to. */
import type { Context } from '../../broker/feature.ts';
import { expectWriter } from '../../broker/mirrored-topic.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { LogError } from '../../protocol/index.ts';
import type { Content } from './machine/index.ts';

/** A stream could be closed after the commit, and would then refuse its part of it. */
export function expectTarget(topic: CatalogTopic): void {
  expectWriter(topic);
  if (topic.streams !== true) return;
  throw new LogError('INVALID', `Topic "${topic.name}" has streams, so a transaction cannot append to it.`);
}

/** Whether step 1 has to wait for one of its topics. It is called in the synchronous step that proposes the commit. */
export function awaitsTopic({ host }: Context, { parts }: Content): boolean {
  return parts.some(({ target }) => host.catalog.topicOfGroup(target)?.demotion !== undefined);
}
