/** All invariants. */
import { acksFollowCommits } from './acks-follow-commits.ts';
import { appliedStateEqual } from './applied-state-equal.ts';
import { changesOneByOne } from './changes-one-by-one.ts';
import { commitIsDurable } from './commit-is-durable.ts';
import { committedIsKept } from './committed-is-kept.ts';
import { configurationsOverlap } from './configurations-overlap.ts';
import { coordinatorsKeepTheirRules, coordinatorsStayEqual } from './coordinator-rules.ts';
import { coreInvariants } from './core-invariants.ts';
import { cutBatchesAreForgotten } from './cut-batches-are-forgotten.ts';
import { cutsOnlyOnConflict } from './cuts-only-on-conflict.ts';
import { cutsStartASegment } from './cuts-start-a-segment.ts';
import { damagedReplicasAreSilent } from './damaged-replicas-are-silent.ts';
import { doubtsAreReported, doubtsDelayNoSafeElection, growthIsSealed } from './doubts-are-weighed.ts';
import { hardStateNeverGoesBack } from './hard-state-never-goes-back.ts';
import { installsGoForward } from './installs-go-forward.ts';
import { leaderCommitsOwnTerm } from './leader-commits-own-term.ts';
import { leaderCompleteness } from './leader-completeness.ts';
import { leaderHasAMajority } from './leader-has-a-majority.ts';
import { leadersAreElected } from './leaders-are-elected.ts';
import { logMatching } from './log-matching.ts';
import { logWithinTerm } from './log-within-term.ts';
import {
  membershipsFollowTheLog,
  newVotersAreUpToDate,
  snapshotsCarryTheirMembership,
} from './memberships-follow-the-log.ts';
import { oneLeaderPerTerm } from './one-leader-per-term.ts';
import { producersInOrder } from './producers-in-order.ts';
import { queuesKeepTheirRules, queuesStayEqual } from './queue-rules.ts';
import { readsCoverCommits } from './reads-cover-commits.ts';
import { removedLogsStayRemoved } from './removed-logs-stay-removed.ts';
import { sentAfterDurable } from './sent-after-durable.ts';
import { snapshotBeforeTrim } from './snapshot-before-trim.ts';
import { snapshotsAreFew } from './snapshots-are-few.ts';
import { snapshotsHoldTheirIndex } from './snapshots-hold-their-index.ts';
import { termsBeginWithACandidate } from './terms-begin-with-a-candidate.ts';
import { tombstonesOutlastValues } from './tombstones-outlast-values.ts';
import type { Invariant } from './view.ts';
import { votersRestartTheirTimeout } from './voters-restart-their-timeout.ts';
import { votesGoToLongerLogs } from './votes-go-to-longer-logs.ts';

/** New ones for each run, because they keep state. */
export function allInvariants(): readonly Invariant[] {
  return [
    oneLeaderPerTerm(),
    hardStateNeverGoesBack(),
    logMatching(),
    commitIsDurable(),
    leaderCompleteness(),
    committedIsKept(),
    appliedStateEqual(),
    configurationsOverlap(),
    coreInvariants(),
    termsBeginWithACandidate(),
    leaderHasAMajority(),
    logWithinTerm(),
    sentAfterDurable(),
    votesGoToLongerLogs(),
    leaderCommitsOwnTerm(),
    cutsOnlyOnConflict(),
    cutsStartASegment(),
    snapshotsHoldTheirIndex(),
    snapshotBeforeTrim(),
    snapshotsAreFew(),
    damagedReplicasAreSilent(),
    doubtsAreReported(),
    doubtsDelayNoSafeElection(),
    growthIsSealed(),
    votersRestartTheirTimeout(),
    changesOneByOne(),
    readsCoverCommits(),
    acksFollowCommits(),
    producersInOrder(),
    cutBatchesAreForgotten(),
    leadersAreElected(),
    membershipsFollowTheLog(),
    snapshotsCarryTheirMembership(),
    newVotersAreUpToDate(),
    installsGoForward(),
    removedLogsStayRemoved(),
    tombstonesOutlastValues(),
    coordinatorsStayEqual(),
    coordinatorsKeepTheirRules(),
    queuesStayEqual(),
    queuesKeepTheirRules(),
  ];
}
