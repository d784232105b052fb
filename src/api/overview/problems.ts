/** Derives the problems of a cluster from the reports of its nodes, as sentences for operators. */
import { countOf } from '../../base/format.ts';
import type { PeerDescription } from '../../cluster/index.ts';
import type { GroupFailure } from '../../features/groups/index.ts';
import { type QueueUse, STALL_REASONS, STALL_SECONDS } from '../../features/queues/index.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import type { ClusterInfo, Problem, ReplicaLagList } from '../../protocol/index.ts';
import { archiveProblems, pausedArchives } from './archive-problems.ts';
import { downReason } from './down-reason.ts';
import {
  failingAppends,
  failingGroup,
  laggingNodes,
  lateGroup,
  missedDeletions,
  stalledCommits,
  unavailableTopics,
} from './flow-problems.ts';
import type { NodeReport } from './node-report.ts';

interface Facts {
  readonly cluster: ClusterInfo;
  readonly peers: readonly PeerDescription[];
  readonly reports: readonly NodeReport[];
  readonly queues: readonly QueueUse[];
  readonly topics: readonly CatalogTopic[];
  readonly leaderless: readonly { readonly topic: string; readonly partition: number }[];
  /** The topics whose restore has not finished. */
  readonly restoring: readonly string[];
  /** The failures that the caller may see. */
  readonly groupFailures: readonly GroupFailure[];
  /** See placement-problems.ts. */
  readonly placement: readonly Problem[];
  /** Undefined on a node that belongs to no cluster. */
  readonly replicaLag: ReplicaLagList | undefined;
  readonly nowMs: number;
}

const DAY_MS = 24 * 3_600_000;
const CERTIFICATE_DAYS = 30;
const URGENT_DAYS = 7;
/** A smaller lag is normal: it is about what the consumers of a group have in flight. */
const LAG_RECORDS = 10_000;
const PROBLEMS_MAX = 50;
/** Stalled queues have their own limit, so that they displace no other problem. */
const STALLED_QUEUES_MAX = 10;
/** A stall of this length is a note, until it becomes a warning at STALL_SECONDS. */
const LATE_JOBS_SECONDS = 60;
const ORDER = { error: 0, warning: 1, note: 2 } as const;
/** The readiness checks whose failures are reported once for the cluster, not for each node. */
const CLUSTER_CHECKS = ['leaders', 'catalog'];

export function problemsOf(facts: Facts): readonly Problem[] {
  const all = [
    ...memberProblems(facts),
    ...unavailableTopics(facts.topics, facts.cluster),
    ...partitionProblems(facts),
    ...(facts.replicaLag === undefined ? [] : laggingNodes(facts.replicaLag, facts.cluster)),
    ...restoreProblems(facts),
    ...facts.reports.flatMap((report) => nodeProblems(report, facts)),
    ...facts.reports.flatMap(failingAppends),
    ...facts.reports.flatMap(stalledCommits),
    ...facts.reports.flatMap(archiveProblems),
    ...pausedArchives(facts.topics),
    ...protectionProblems(facts),
    ...facts.placement,
    ...consumerProblems(facts),
    ...scheduleProblems(facts),
    ...groupProblems(facts),
  ];
  const sorted = all.sort(bySeverity);
  const listed = [...sorted.slice(0, PROBLEMS_MAX), ...stallProblems(facts)].sort(bySeverity);
  if (sorted.length <= PROBLEMS_MAX) return listed;
  const text = `${sorted.length - PROBLEMS_MAX} more problems are not listed.`;
  return [...listed, { severity: 'note', kind: 'more', text }];
}

function bySeverity(a: Problem, b: Problem): number {
  return ORDER[a.severity] - ORDER[b.severity];
}

function memberProblems({ cluster, peers, reports }: Facts): readonly Problem[] {
  const { nodes, catalogLeader } = cluster;
  const problems: Problem[] = [];
  const down = nodes.filter(({ isUp }) => !isUp);
  for (const node of down) {
    const reason = downReason(node, cluster, peers.find(({ id }) => id === node.id)?.lastError);
    problems.push({ severity: 'error', kind: 'node-down', text: `Node ${node.id} is down.${reason}`, node: node.id });
  }
  if (catalogLeader === undefined) {
    const text = 'The catalog has no leader, because too few nodes are connected: start the others.';
    problems.push({ severity: 'error', kind: 'no-majority', text });
  }
  for (const { id, state, partitionsLed } of nodes) {
    if (state === 'member' || state === 'unknown') continue;
    const leads = partitionsLed === 0 ? 'it leads nothing' : `it still leads ${countOf(partitionsLed, 'partition')}`;
    const text = state === 'drained' ? `Node ${id} is drained: ${leads}.` : `Node ${id} is ${state}.`;
    problems.push({ severity: 'note', kind: 'node-state', text, node: id });
  }
  for (const { node, missing } of reports) {
    if (missing === undefined || down.some(({ id }) => id === node)) continue;
    problems.push({ severity: 'warning', kind: 'no-report', text: `Nothing is known of ${node}: ${missing}.`, node });
  }
  const versions = new Set(nodes.flatMap(({ version }) => version ?? []));
  if (versions.size > 1) {
    const text = `The nodes run different versions (${[...versions].sort().join(', ')}): complete the upgrade.`;
    problems.push({ severity: 'note', kind: 'versions', text });
  }
  return problems;
}

function partitionProblems({ leaderless }: Facts): readonly Problem[] {
  const [first] = leaderless;
  if (first === undefined) return [];
  const which = `partition ${first.partition} of ${first.topic}`;
  const text =
    leaderless.length === 1
      ? `There is no leader for ${which}: it takes no records.`
      : `${leaderless.length} partitions have no leader and take no records, such as ${which}.`;
  return [{ severity: 'error', kind: 'no-leader', text, topic: first.topic }];
}

function protectionProblems({ reports }: Facts): readonly Problem[] {
  const lists = reports
    .filter(({ missing }) => missing === undefined)
    .map(({ node, protectedTopics }) => ({ node, list: [...new Set(protectedTopics)].sort().join(',') || 'nothing' }));
  if (new Set(lists.map(({ list }) => list)).size <= 1) return [];
  const text = `The nodes differ in topics.protected: ${lists.map(({ node, list }) => `${node} has ${list}`).join('; ')}.`;
  return [{ severity: 'warning', kind: 'protected-topics', text }];
}

function restoreProblems({ restoring }: Facts): readonly Problem[] {
  return restoring.map((topic) => ({
    severity: 'warning',
    kind: 'restore',
    text: `The restore of ${topic} has not finished, so its callers wait. If it has died, resume or abandon it.`,
    topic,
  }));
}

function nodeProblems(report: NodeReport, { nowMs }: Facts): readonly Problem[] {
  const { node, checks, isDiskLow, certificateExpiresAtMs } = report;
  const problems: Problem[] = checks
    .filter(({ name, isOk }) => !isOk && !CLUSTER_CHECKS.includes(name))
    .map(({ name, detail }) => ({
      severity: name === 'backlog' ? 'warning' : 'error',
      kind: `check-${name}`,
      text: `${node}, ${name}: ${detail}.`,
      node,
    }));
  const damage = checks.find(({ name }) => name === 'partitions');
  if (report.hasDamage === true && damage !== undefined) {
    problems.push({ severity: 'warning', kind: 'damage', text: `${node}, partitions: ${damage.detail}.`, node });
  }
  if (isDiskLow) {
    const text = `The disk of ${node} has little free space: delete records, or add space before appends are refused.`;
    problems.push({ severity: 'warning', kind: 'disk-low', text, node });
  }
  const days = Math.floor(((certificateExpiresAtMs ?? Number.POSITIVE_INFINITY) - nowMs) / DAY_MS);
  if (days < CERTIFICATE_DAYS) {
    const severity = days < URGENT_DAYS ? 'warning' : 'note';
    const text =
      days < 0 ? `The certificate of ${node} has expired.` : `The certificate of ${node} expires in ${days} days.`;
    problems.push({ severity, kind: 'certificate', text, node });
  }
  return problems;
}

function consumerProblems({ reports, queues }: Facts): readonly Problem[] {
  const deadJobs = queues
    .filter(({ dead }) => dead > 0)
    .map(({ topic, queue, dead }): Problem => {
      const text = `Queue ${queue} of ${topic} has ${counted(dead, 'job')} that no worker could handle.`;
      return { severity: 'warning', kind: 'dead-jobs', text, topic, queue };
    });
  const lags = reports
    .flatMap((report) => report.lags)
    .filter(({ records }) => records >= LAG_RECORDS)
    .map(({ group, topic, records }): Problem => {
      return {
        severity: 'warning',
        kind: 'lag',
        text: `Group ${group} is ${counted(records, 'record')} behind on ${topic}.`,
        topic,
        group,
      };
    });
  return [...deadJobs, ...lags];
}

/** A reported failure replaces the guess at why its group is late. */
function groupProblems({ reports, groupFailures }: Facts): readonly Problem[] {
  const unexplained = reports
    .flatMap(({ lags }) => lags)
    .filter((lag) => !groupFailures.some(({ group, topic }) => group === lag.group && topic === lag.topic));
  const missed = reports.flatMap(({ lags }) => lags.flatMap(missedDeletions));
  return [...groupFailures.map(failingGroup), ...missed, ...unexplained.flatMap(lateGroup)];
}

/** The queues with the most jobs come first. */
function stallProblems({ queues }: Facts): readonly Problem[] {
  const problems = queues.flatMap(({ topic, queue, stalls, stuck }): readonly Problem[] => {
    if (stuck !== undefined) {
      const text = `In queue ${queue} of ${topic}, ${stuck}.`;
      return [{ severity: 'warning', kind: 'queue-stuck', text, topic, queue }];
    }
    const stalledFor = (seconds: number): string | undefined =>
      STALL_REASONS.find((one) => Math.min(stalls[one].seconds, stalls[one].healthyAgeSeconds) >= seconds);
    const lasting = stalledFor(STALL_SECONDS);
    const reason = lasting ?? stalledFor(LATE_JOBS_SECONDS);
    if (reason === undefined) return [];
    const duration = `for at least ${counted((lasting ? STALL_SECONDS : LATE_JOBS_SECONDS) / 60, 'minute')}`;
    const text =
      reason === 'no-worker'
        ? `Queue ${queue} of ${topic} has had waiting jobs and no worker ${duration}: start a worker.`
        : `Every attempt in queue ${queue} of ${topic} has failed ${duration}: see the errors of its jobs.`;
    if (lasting === undefined) return [{ severity: 'note', kind: 'late-jobs', text, topic, queue }];
    return [{ severity: 'warning', kind: `queue-${reason}`, text, topic, queue }];
  });
  if (problems.length <= STALLED_QUEUES_MAX) return problems;
  const text = `Only ${STALLED_QUEUES_MAX} of ${counted(problems.length, 'stalled queue')} are listed.`;
  return [...problems.sort(bySeverity).slice(0, STALLED_QUEUES_MAX), { severity: 'note', kind: 'more-queues', text }];
}

function scheduleProblems({ reports }: Facts): readonly Problem[] {
  const all = reports.flatMap(({ schedules }) => schedules ?? []);
  // Each kind of schedule has its leader. After an election, two nodes may briefly report as the same one.
  const problems = [...new Map(all.flatMap(({ problems }) => problems.map((one) => [one.schedule, one]))).values()];
  const missing = all.find((report) => report.missing !== undefined)?.missing;
  const known = problems.map(({ schedule, status, reason }): Problem => {
    const what = `is ${status}: ${reason ?? 'no process is working on its run.'}`;
    return { severity: 'warning', kind: `schedule-${status}`, text: `Schedule ${schedule} ${what}`, schedule };
  });
  if (missing === undefined) return known;
  return [
    ...known,
    { severity: 'note', kind: 'schedules-unknown', text: `Not all schedules were checked. ${missing}` },
  ];
}

function counted(count: number, unit: string): string {
  return count === 1 ? `1 ${unit}` : `${count.toLocaleString('en')} ${unit}s`;
}
