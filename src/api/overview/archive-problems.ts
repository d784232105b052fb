/** The problems of the archive. Only a cluster with an archived topic reports them. */
import { countOf, formatAge } from '../../base/format.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import type { ArchiveStall, StallCause } from '../../node/index.ts';
import type { Problem } from '../../protocol/index.ts';
import type { NodeReport } from './node-report.ts';

/** A segment may wait this long for its upload or eviction, as it does after a restart. */
const WAITING_SECONDS = 900;

/** What each cause means, and what the operator can do. */
const EXPLANATIONS: Readonly<Record<StallCause, (nodes: string) => string>> = {
  unavailable: () => 'the store is unavailable: check the store, and the network or mount that leads to it',
  refused: () =>
    "the store refuses the node's requests: check the node's keys, their permissions and the bucket's quota with " +
    '`logdrive doctor`',
  'store-full': () =>
    'the store is full: enlarge it, or pause all archived topics with `--archive-pause` and then free a megabyte for ' +
    "the nodes' claims, without which no trimmed object is deleted",
  undeletable: () =>
    "the store refuses to delete objects: allow the node's keys to delete them, or wait until the bucket's lock ends",
  unshared: (nodes) =>
    `the store has no claim of ${nodes}: start those nodes with the same archive.url, and mount a shared folder on each`,
  'lost-object': () =>
    "an object that the node's log names is missing or altered: restore it, or transfer its partition's leadership " +
    'to this node',
  'removed-node': (nodes) => `a removed node still claims the archive: stop the process of ${nodes}`,
  'disk-full': () => "the node's disk is full: free some space on it",
  other: () => "their attempts fail: the node's log has the reason",
};

export function archiveProblems({ node, archive }: Pick<NodeReport, 'node' | 'archive'>): readonly Problem[] {
  if (archive === undefined) return [];
  const { hasStore, missingObjects = 0, isContested, waitingSeconds = 0, stalls = [] } = archive;
  const problems = stalls.map((stall) => stallProblem(node, stall));
  if (!hasStore) {
    const text = `Node ${node} can neither upload, read nor delete archived records: set archive.url, and restart the node.`;
    problems.push({ severity: 'error', kind: 'archive-no-store', text, node });
  }
  if (missingObjects > 0) {
    const what = `The archive lacks ${countOf(missingObjects, 'object')} of the partitions that ${node} leads`;
    const text = `${what}: check archive.url, and restore deleted objects.`;
    problems.push({ severity: 'error', kind: 'archive-missing', text, node });
  }
  if (isContested === true) {
    const what = `Node ${node} deletes no object, because a copy of this cluster has used the archive`;
    const text = `${what}: stop the copy, and run \`logdrive archive release\`.`;
    problems.push({ severity: 'warning', kind: 'archive-contested', text, node });
  }
  if (waitingSeconds > WAITING_SECONDS) {
    const what = `A segment on ${node} has waited ${formatAge(waitingSeconds * 1_000)} for the archive`;
    const text = `${what}, so the disk keeps filling: check the store and the node's log.`;
    problems.push({ severity: 'warning', kind: 'archive-behind', text, node });
  }
  return problems;
}

export function pausedArchives(topics: readonly CatalogTopic[]): readonly Problem[] {
  const paused = topics.filter(({ archive }) => archive?.isPaused === true);
  if (paused[0] === undefined) return [];
  const topic = paused[0].name;
  const names = paused.length === 1 ? topic : `${topic} and ${countOf(paused.length - 1, 'other topic')}`;
  const what = `The archive of ${names} is paused, so no records are uploaded or evicted`;
  const text = `${what}: resume it with \`logdrive topic set ${topic} --archive-resume\`.`;
  return [{ severity: 'note', kind: 'archive-paused', text, topic }];
}

function stallProblem(node: string, { cause, work, seconds, nodes }: ArchiveStall): Problem {
  const stopped = new Intl.ListFormat('en').format(work.map((each) => `${each}s`));
  // A later release may report another cause.
  const explain = EXPLANATIONS[cause] ?? EXPLANATIONS.other;
  const what = `The archive's ${stopped} have stopped on ${node} for ${formatAge(seconds * 1_000)}`;
  return {
    severity: 'warning',
    kind: `archive-${cause}`,
    text: `${what}, because ${explain(nodes.join(', '))}.`,
    node,
  };
}
