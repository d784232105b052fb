/** Destroys the end of a log on a stopped node, and computes from its frames what the witness can prove. */
import type { Prng } from '../../raft/support/prng.ts';
import { framesOf } from '../faults/disk-faults.ts';
import { activeSegments, endOfFrames, manifestBeside, witnessedEnd } from '../faults/log-files.ts';
import type { SimNode } from '../world/cluster.ts';

export interface Damage {
  readonly node: string;
  readonly log: number;
  /** The last entry that is left, at most. */
  readonly kept: number;
  /** The number of later entries that the witness has recorded. */
  readonly proven: number;
  /** How often the node had crashed by then. */
  readonly crashes: number;
}

/** Zeroes or cuts the active segment from some byte on, except for its first `spared` frames. */
export function destroyEnd(node: SimNode, log: number, spared: number, random: Prng): Damage | undefined {
  const [path] = activeSegments(node, [log]);
  if (path === undefined) return undefined;
  const bytes = Uint8Array.from(node.disk.peek(path));
  const starts = framesOf(bytes)
    .slice(spared)
    .slice(-random.pick([2, 6, 20]));
  if (starts.length === 0) return undefined;
  const frame = random.pick(starts);
  const from = frame + random.pick([0, 1 + random.below(16)]);
  const isCut = random.chance(0.3);
  node.disk.damage(path, (stored) => (isCut ? stored.subarray(0, from) : stored.fill(0, from)));
  const { diskUuid, active } = manifestBeside(node, path)!;
  const kept = endOfFrames(bytes.fill(0, frame), diskUuid, active).index;
  const witnessed = witnessedEnd(node, log);
  const proven = witnessed?.segmentId === active.segmentId ? Math.max(0, witnessed.index - kept) : 0;
  return { node: node.id, log, kept, proven, crashes: node.crashes.length };
}

/** Like destroyEnd(), but spares the entries up to the manifest's commit hint. No node opens a log without those. */
export function destroyAcceptableEnd(node: SimNode, log: number, random: Prng): Damage | undefined {
  const [path] = activeSegments(node, [log]);
  if (path === undefined) return undefined;
  return destroyEnd(node, log, hintedFrames(node, path), random);
}

/** The number of frames that hold the entries up to the manifest's commit hint. */
function hintedFrames(node: SimNode, path: string): number {
  const bytes = node.disk.peek(path);
  const { diskUuid, active, commitHint } = manifestBeside(node, path)!;
  const keptBefore = (frame: number): number =>
    endOfFrames(Uint8Array.from(bytes).fill(0, frame), diskUuid, active).index;
  return framesOf(bytes).filter((frame) => keptBefore(frame) < commitHint).length;
}

/** Whether the active segment of a log contains the text, and only above the manifest's commit hint. */
export function endsWith(node: SimNode, log: number, text: string): boolean {
  return activeSegments(node, [log]).some((path) => {
    const bytes = Buffer.from(node.disk.peek(path));
    return bytes.indexOf(text) >= (framesOf(bytes)[hintedFrames(node, path)] ?? bytes.length);
  });
}

/** Zeroes the active segment from the first occurrence of the text on. */
export function destroyFrom(node: SimNode, log: number, text: string): void {
  for (const path of activeSegments(node, [log]))
    node.disk.damage(path, (bytes) => bytes.fill(0, Buffer.from(bytes).indexOf(text)));
}

/** Leaves the first byte of an unfinished write, which loses nothing. */
export function tearEnd(node: SimNode, log: number): void {
  for (const path of activeSegments(node, [log]))
    node.disk.damage(path, (bytes) => Buffer.concat([bytes, Buffer.of(1)]));
}
