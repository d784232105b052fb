/** Background deletion forgets no file, whatever has interrupted it. */
import { basename } from 'node:path/posix';
import { isSnapshotBelow } from '../../../storage/log/snapshot.ts';
import { segmentIdOf } from '../../../storage/log/stored-segment.ts';
import { logFiles, manifestBeside } from '../faults/log-files.ts';
import type { SimCluster, SimNode } from '../world/cluster.ts';

/** Returns a condition that holds once the files that are obsolete now have been deleted. */
export function obsoleteFilesAreGone(cluster: SimCluster): () => boolean {
  const due = [...cluster.running()].map((node) => ({ node, paths: new Set(obsoleteFiles(node)) }));
  return () => due.every(({ node, paths }) => paths.size === 0 || !obsoleteFiles(node).some((path) => paths.has(path)));
}

function obsoleteFiles(node: SimNode): string[] {
  const open = [...node.partitions].flatMap(([groupId, { isClosed }]) => (isClosed ? [] : groupId));
  const unlisted = logFiles(node, open, '').filter((path) => {
    const manifest = manifestBeside(node, path);
    if (manifest === undefined) return false;
    const listed = [...manifest.sealed, manifest.active];
    const id = segmentIdOf(basename(path));
    if (id === undefined) return isSnapshotBelow(basename(path), listed[0]!.before.index);
    return id < manifest.nextSegmentId && listed.every(({ segmentId }) => segmentId !== id);
  });
  return [...unlisted, ...node.disk.files().filter((path) => /\d\.removed\//.test(path))];
}
