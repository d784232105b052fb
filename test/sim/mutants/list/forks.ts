/** Mistakes in the rules by which cursors, copies and job ids notice a fork. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const COPIES = 'src/machines/catalog/copies.ts';
const CURSOR = 'src/tools/mirror/source-cursor.ts';
const ELECTION = 'src/raft/election.ts';
const HOST = 'src/node/host.ts';
const ROUND = 'src/tools/mirror/round.ts';
const TIMELINE = 'src/broker/replicas/loss-timeline.ts';
const BACKUP_TEST = 'test/tools/backup/source-loss.test.ts';
const MIRROR_TEST = 'test/tools/mirror/source-loss.test.ts';
const RUNNING_TEST = 'test/tools/mirror/running-through-loss.test.ts';
const CATALOG_TEST = 'test/machines/catalog-forks.test.ts';
const LOSS_TEST = 'test/broker/loss-timeline.test.ts';

export const FORK_MUTANTS: readonly Mutant[] = [
  {
    id: 'terms-repeat',
    mistake: 'Volumes that were set back repeat the terms that they have forgotten.',
    edits: [{ file: ELECTION, from: 'options.freshTerm?.() ?? 0', to: '0' }],
    losses: ['rollback'],
  },
  {
    id: 'increment-ignores-cursor',
    mistake: 'An increment compares only the last batch of its parent.',
    edits: [{ file: 'src/tools/backup/increment.ts', from: 'before?.term !== undefined', to: 'false' }],
    losses: ['backups', 'rollback'],
  },
  {
    id: 'mirror-forgets-its-term',
    mistake: 'A restarted mirror compares only the last record of the copy.',
    edits: [{ file: CURSOR, from: 'await state.setTerm(topic, partition, term);', to: '' }],
    losses: ['mirror', 'rollback'],
  },
  {
    id: 'idle-mirror-ignores-terms',
    mistake: 'A mirror with nothing to copy reports health after a fork.',
    edits: [{ file: ROUND, from: 'await cursor.advance(tail);', to: '' }],
    losses: ['mirror', 'rollback'],
  },
  {
    id: 'state-crosses-a-fork',
    mistake: 'A mirror stores the state of new jobs beside the records of lost ones.',
    edits: [{ file: ROUND, from: 'tails.has(partition)', to: 'true' }],
    losses: ['queues', 'job-mirror', 'rollback'],
  },
  {
    id: 'loss-starts-no-timeline',
    mistake: 'New jobs get the ids of lost ones.',
    edits: [{ file: HOST, from: 'if (needsTimeline)', to: 'if (false)' }],
    losses: ['queues'],
  },
  {
    id: 'sender-trusts-its-state',
    mistake: 'A new leader continues the stored sequence, so its dead letters count as duplicates of lost ones.',
    edits: [
      {
        file: 'src/broker/appends/delivery.ts',
        from: 'env.clock.nowMs(), epochMin)',
        to: 'env.clock.nowMs(), source.firstEpoch?.() ?? 0)',
      },
    ],
    losses: ['queues'],
  },
  {
    id: 'late-node-adopts-log',
    mistake: 'A node that returns late takes a forgotten log for that of a new topic.',
    edits: [{ file: HOST, from: 'rejoining.foundEnd.formerEnd === 0', to: 'true' }],
    losses: ['forks', 'catalog-end'],
  },
  {
    id: 'lost-move-returns-empty',
    mistake: 'The former node of a forgotten move creates the partition again, and leads it.',
    edits: [{ file: HOST, from: 'else if (mayHaveLeft)', to: 'else if (false)' }],
    losses: ['catalog-end', 'moves'],
  },
  {
    id: 'third-voter-deletes-lost-move',
    mistake: 'In a cluster of three, the target of a forgotten move deletes the only copy.',
    edits: [{ file: HOST, from: ' || rejoining.hasLostForGood', to: '' }],
    losses: ['catalog-end', 'moves'],
  },
];

export const TESTED_FORK_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'every-election-skips-terms',
    mistake: 'A candidate that has known a leader takes its term from the clock.',
    edits: [{ file: ELECTION, from: 'hasKnownLeader ?', to: 'false ?' }],
    test: 'test/raft/fresh-terms.test.ts',
  },
  {
    id: 'term-follows-a-slow-clock',
    mistake: 'A clock that is behind lowers the term.',
    edits: [{ file: ELECTION, from: 'Math.max(term + 1, ', to: 'Math.max(1, ' }],
    test: 'test/raft/fresh-terms.test.ts',
  },
  {
    id: 'late-fork-applies',
    mistake: 'A late command starts a timeline in a log that is in use again.',
    edits: [{ file: COPIES, from: 'last !== after', to: 'false' }],
    test: CATALOG_TEST,
  },
  {
    id: 'fork-overfills-history',
    mistake: 'A loss starts a timeline that the history has no room for.',
    edits: [{ file: COPIES, from: 'history.length >= TIMELINES_MAX', to: 'false' }],
    test: CATALOG_TEST,
  },
  {
    id: 'fork-changes-delayed-ids',
    mistake: 'After a loss in their topic, delayed records cannot be canceled.',
    edits: [{ file: 'src/features/later/ids.ts', from: '!followsLoss(timeline)', to: 'true' }],
    test: CATALOG_TEST,
  },
  {
    id: 'fork-gives-up',
    mistake: 'A log opens without a timeline while the catalog has no leader.',
    edits: [{ file: TIMELINE, from: 'hasWarned = true;', to: 'return;' }],
    test: LOSS_TEST,
  },
  {
    id: 'lost-id-names-new-job',
    mistake: "The id of a lost job is taken for an old worker's id of the new one.",
    edits: [{ file: 'src/features/queues/jobs/job-ids.ts', from: 'followsLoss(one)', to: 'false' }],
    test: CATALOG_TEST,
  },
  {
    id: 'trim-hides-a-fork',
    mistake: 'A cursor at the earliest offset is not compared with the timelines.',
    edits: [{ file: 'src/broker/reads/start-offsets.ts', from: 'earliest > fork', to: 'false' }],
    test: LOSS_TEST,
  },
  {
    id: 'move-target-starts-no-timeline',
    mistake: 'The target of an unfinished move gives new jobs the ids of lost ones.',
    edits: [{ file: TIMELINE, from: 'isPlacedOn(placed, parts.nodeId)', to: 'placed.replicas.includes(parts.nodeId)' }],
    test: LOSS_TEST,
  },
  {
    id: 'stale-replica-forks',
    mistake: 'A replica that its partition has left changes the ids of jobs that were not lost.',
    edits: [{ file: TIMELINE, from: '!isPlacedOn(placed, parts.nodeId)', to: 'false' }],
    test: LOSS_TEST,
  },
  {
    id: 'enqueue-returns-lost-id',
    mistake: 'A job whose append has waited for an accepted loss is given the id of a lost one.',
    edits: [
      { file: 'src/features/queues/jobs/enqueue.ts', from: 'context.host.catalog.topicById(topic.id) ?? ', to: '' },
    ],
    test: LOSS_TEST,
  },
  {
    id: 'result-crosses-a-fork',
    mistake: 'A call that has waited for an accepted loss reports on the job that reuses the offset.',
    edits: [
      { file: 'src/features/queues/history/result.ts', from: 'expectJob(host.catalog, place.topic, id);', to: '' },
    ],
    test: LOSS_TEST,
  },
  {
    id: 'old-worker-gets-no-answer',
    mistake: 'After a loss, the jobs of a worker before 0.4.0 cannot be answered.',
    edits: [{ file: 'src/features/queues/jobs/job-operations.ts', from: 'id, findJobOfStream)', to: 'id)' }],
    test: LOSS_TEST,
  },
  {
    id: 'loss-leaves-batch-in-doubt',
    mistake: 'A batch that a loss has put back in flight blocks all later dead letters.',
    edits: [{ file: 'src/broker/appends/delivery.ts', from: "result.code === 'PRODUCER_FENCED'", to: 'false' }],
    test: 'test/features/queues/dead-letters/exactly-once.test.ts',
  },
  {
    id: 'mirror-continues-after-a-loss',
    mistake: 'A mirror takes its copy over after a loss in the source, which deletes the stored state.',
    edits: [{ file: 'src/tools/mirror/adoption.ts', from: '!this.#lacksLoss(confirmed, copy)', to: 'true' }],
    test: MIRROR_TEST,
  },
  {
    id: 'mirror-forgets-its-reach',
    mistake: 'A restarted mirror copies new jobs that the stored state of lost ones settles.',
    edits: [{ file: ROUND, from: 'await this.#storeReaches(reaches);', to: '' }],
    test: RUNNING_TEST,
  },
  {
    id: 'export-spans-an-election',
    mistake: 'A mirror stores the state of jobs that were lost before it read the tails.',
    edits: [{ file: ROUND, from: 'terms[at]!.includes(tail.term)', to: 'true' }],
    test: RUNNING_TEST,
  },
  {
    id: 'position-crosses-a-fork',
    mistake: 'A position from after a loss makes a group skip records of the copy.',
    edits: [{ file: 'src/tools/state/groups.ts', from: 'isCurrent(position.partition)', to: 'true' }],
    test: RUNNING_TEST,
  },
  {
    id: 'parcel-crosses-a-fork',
    mistake: 'A mirror stores carried jobs from after a loss.',
    edits: [{ file: ROUND, from: 'withValues.filter(isParcel)', to: '[]' }],
    test: RUNNING_TEST,
  },
  {
    id: 'late-read-crosses-a-fork',
    mistake: 'A mirror copies lost records after its cursor has entered the next term.',
    edits: [{ file: CURSOR, from: 'await compareTerm(this.#parts, to)', to: "'same'" }],
    test: RUNNING_TEST,
  },
  {
    id: 'mirror-misses-a-timeline',
    mistake: 'Until its next poll, a mirror copies new records under the ids of lost ones.',
    edits: [{ file: CURSOR, from: 'await this.#expectSameTimeline();', to: '' }],
    test: RUNNING_TEST,
  },
  {
    id: 'lost-trim-is-copied',
    mistake: 'A trim that the source has lost deletes new records in the copy.',
    edits: [{ file: ROUND, from: 'checked.get(at)!.earliest', to: 'offset' }],
    test: RUNNING_TEST,
  },
  {
    id: 'mirror-forgets-a-fork',
    mistake: 'A restarted mirror continues across a fork whose evidence is trimmed.',
    edits: [{ file: CURSOR, from: '&& !this.#isClosed()', to: '&& false' }],
    test: RUNNING_TEST,
  },
  {
    id: 'failback-resets-a-partition',
    mistake: 'A partition without a leader in the first round of a failback repeats all its work.',
    edits: [{ file: 'src/tools/mirror/adoption.ts', from: 'await state.setOwnState(copy.name, true);', to: '' }],
    test: RUNNING_TEST,
  },
  {
    id: 'mirror-trusts-stale-term',
    mistake: 'A term that a mirror of 0.6.0 has left stale is taken for a fork.',
    edits: [{ file: 'src/tools/mirror/state.ts', from: 'progress.hasTerm !== true', to: 'false' }],
    test: MIRROR_TEST,
  },
  {
    id: 'backup-reads-across-a-fork',
    mistake: 'A backup that has retried its reads through a rollback reports success.',
    edits: [{ file: 'src/tools/backup/save.ts', from: 'partition, found.term)', to: 'partition, undefined)' }],
    test: BACKUP_TEST,
  },
  {
    id: 'backup-resumes-across-a-fork',
    mistake: 'A backup is resumed although its source has lost planned records.',
    edits: [{ file: 'src/tools/backup/save.ts', from: 'if (saving.resume)', to: 'if (false)' }],
    test: BACKUP_TEST,
  },
  {
    id: 'revised-plan-hides-a-fork',
    mistake: 'A backup adopts the timeline of a loss of records that it has saved.',
    edits: [{ file: 'src/tools/backup/plan.ts', from: 'now?.partitions[at]?.term', to: 'undefined' }],
    test: BACKUP_TEST,
  },
  {
    id: 'stale-position-exported',
    mistake: 'A group skips the records that replace lost ones in a restore or a promoted copy.',
    edits: [{ file: 'src/tools/state/groups.ts', from: 'return verdict?.fork;', to: 'return undefined;' }],
    test: BACKUP_TEST,
  },
  {
    id: 'position-checked-every-round',
    mistake: 'Every round of a mirror checks each idle position again.',
    edits: [{ file: 'src/tools/state/groups.ts', from: 'VERDICTS.set(client, verdicts.latest);', to: '' }],
    test: BACKUP_TEST,
  },
  {
    id: 'sender-skips-probe',
    mistake: 'A new sender does not ask which epoch its target has seen.',
    edits: [
      {
        file: 'src/broker/appends/delivery.ts',
        from: 'this.#probed.producerId !== source.producerId(id.epoch)',
        to: 'false',
      },
    ],
    test: 'test/features/queues/dead-letters/exactly-once.test.ts',
  },
  {
    id: 'failback-trim-passes-group',
    mistake: 'After a failback, a mirror trims a copy past the position of a group that it has yet to replace.',
    edits: [{ file: ROUND, from: ' && !isReplaced', to: ' && false' }],
    test: RUNNING_TEST,
  },
  {
    id: 'forwarded-read-hides-loss',
    mistake: 'A node forwards a read, and ignores a loss that its own catalog does not show yet.',
    edits: [{ file: 'src/broker/reads/forwarding.ts', from: 'hasLaterLoss(head.lineage, known)', to: 'false' }],
    test: LOSS_TEST,
  },
  {
    id: 'offline-loss-starts-no-timeline',
    mistake: '`wal accept-end` does not record the fork.',
    edits: [{ file: 'storage/tools/accept-end.ts', from: '{ acceptDoubt, ', to: '{ removeDoubt as acceptDoubt, ' }],
    test: 'test/broker/loss-timeline.test.ts',
  },
];
