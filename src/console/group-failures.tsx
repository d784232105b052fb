/** Says why consumer groups do not advance, as their consumers have reported it. */
import type { JSX } from 'preact';
import { adviceOnFailure, describeFailure, skipCommandOf } from '../base/failure-text.ts';
import type { CallerInfo, GroupInfo } from '../client/browser.ts';
import { may } from './rights.ts';
import { linkTo } from './route.ts';

const FAILURES_MAX = 20;

export function GroupFailures({ caller, groups }: { caller: CallerInfo; groups: readonly GroupInfo[] }): JSX.Element {
  // The first failure of every group comes first, so that one group cannot fill the list.
  const rows = groups
    .flatMap(({ group, partitions }) =>
      partitions
        .flatMap(({ failure, ...row }) => (failure ? [{ ...row, failure }] : []))
        .map((row, rank) => ({ ...row, group, rank, command: skipCommandOf(group, row) })),
    )
    .sort((a, b) => a.rank - b.rank);
  const isHidden = groups.some(({ partitions }) => partitions.some(({ topic }) => !may(caller, 'read', topic)));
  return (
    <>
      {rows.length > 0 && (
        <section class="card" aria-label="Failing partitions">
          <h2 class="bad">Failing partitions</h2>
          <ul class="problems">
            {rows.slice(0, FAILURES_MAX).map(({ group, topic, partition, failure, command }) => (
              <li key={`${group}/${topic}/${partition}`}>
                Group {group}, partition {partition} of {topic}: {describeFailure(failure)}{' '}
                <a
                  class="nowrap"
                  href={linkTo(['topics', topic, 'records'], {
                    partition: `${partition}`,
                    from: `${failure.records?.badOffset ?? failure.offset}`,
                  })}
                >
                  View records
                </a>
                {command && (
                  <p>
                    To skip that record, stop the consumers, and run <code>{command}</code>
                  </p>
                )}
              </li>
            ))}
            {rows.length > FAILURES_MAX && <li>The groups’ pages list {rows.length - FAILURES_MAX} more.</li>}
          </ul>
          <p class="quiet">{[...new Set(rows.flatMap(({ failure }) => adviceOnFailure(failure)))].join(' ')}</p>
        </section>
      )}
      {isHidden && <p class="quiet">The failures of consumers require the “read” permission on their topic.</p>}
    </>
  );
}
