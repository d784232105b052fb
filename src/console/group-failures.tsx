/** Says why consumer groups do not advance, as their consumers have reported it. */
import type { JSX } from 'preact';
import { adviceOnFailure, describeFailure } from '../base/failure-text.ts';
import type { GroupInfo } from '../client/browser.ts';
import { type Failure, type GroupPartition, SkipRecord } from './group-moves.tsx';
import { may } from './rights.ts';
import { linkTo } from './route.ts';
import type { Session } from './session.ts';

const FAILURES_MAX = 20;

/**
 * The cluster forgets a failure when its consumer stops, which is when the operator can skip the record. So the page
 * keeps each failure that it has shown until the group has passed it.
 */
const remembered = new Map<string, Failure>();

/** The current failure of a partition, or the last one if no consumer reads the partition. */
export function failureOf(
  group: string,
  { topic, partition, failure, owner, next }: GroupPartition,
): Failure | undefined {
  const key = JSON.stringify([group, topic, partition]);
  if (failure !== undefined) remembered.set(key, failure);
  else if ((next ?? 0) > (remembered.get(key)?.offset ?? 0)) remembered.delete(key);
  return failure ?? (owner == null ? remembered.get(key) : undefined);
}

export function maySkip({ caller }: Pick<Session, 'caller'>, group: string, topic: string): boolean {
  return may(caller, 'names', group) && may(caller, 'read', topic);
}

export function GroupFailures({ client, caller, groups }: Session & { groups: readonly GroupInfo[] }): JSX.Element {
  // The first failure of every group comes first, so that one group cannot fill the list.
  const rows = groups
    .flatMap(({ group, partitions }) =>
      partitions
        .filter(({ topic }) => may(caller, 'read', topic))
        .flatMap((row) => {
          const failure = failureOf(group, row);
          return failure ? [{ ...row, failure, isPast: row.failure === undefined }] : [];
        })
        .map((row, rank) => ({ ...row, group, rank })),
    )
    .sort((a, b) => a.rank - b.rank);
  const isHidden = groups.some(({ partitions }) => partitions.some(({ topic }) => !may(caller, 'read', topic)));
  return (
    <>
      {rows.length > 0 && (
        <section class="card" aria-label="Failing partitions">
          <h2 class="bad">Failing partitions</h2>
          <ul class="problems">
            {rows.slice(0, FAILURES_MAX).map(({ group, topic, partition, failure, isPast }) => (
              <li key={`${group}/${topic}/${partition}`} class="column">
                <p>
                  Group {group}, partition {partition} of {topic}: {isPast && 'before its consumer stopped, '}
                  {describeFailure(failure)}
                </p>
                <p class="buttons">
                  {failure.isStalled !== true && maySkip({ caller }, group, topic) && (
                    <SkipRecord client={client} group={group} topic={topic} partition={partition} failure={failure} />
                  )}
                  <a
                    href={linkTo(['topics', topic, 'records'], {
                      partition: `${partition}`,
                      from: `${failure.records?.badOffset ?? failure.offset}`,
                    })}
                  >
                    View records
                  </a>
                </p>
              </li>
            ))}
            {rows.length > FAILURES_MAX && <li>The groups’ pages list {rows.length - FAILURES_MAX} more.</li>}
          </ul>
          <p class="quiet">{[...new Set(rows.flatMap(adviceOnFailure))].join(' ')}</p>
        </section>
      )}
      {isHidden && <p class="quiet">The failures of consumers require the “read” permission on their topic.</p>}
    </>
  );
}
