/** The problems of the archive. Only a cluster with an archived topic reports them. */
import { countOf, formatAge } from '../../base/format.ts';
import type { Problem } from '../../protocol/index.ts';
import type { NodeReport } from './node-report.ts';

/** A segment may wait this long for its upload or eviction, as it does after a restart. */
const WAITING_SECONDS = 900;

export function archiveProblems({ node, archive }: Pick<NodeReport, 'node' | 'archive'>): readonly Problem[] {
  if (archive === undefined) return [];
  const { hasStore, missingObjects = 0, isContested, waitingSeconds = 0 } = archive;
  const problems: Problem[] = [];
  if (!hasStore) {
    const text = `Node ${node} can neither upload nor read archived records: set archive.url, and restart the node.`;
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
