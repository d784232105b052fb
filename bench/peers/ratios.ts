/** Computes ratios from pairs of samples, so that disturbances that last longer than a pair affect both sides. */
import type { FigureSpec, Ratio } from '../result.ts';
import { median } from '../statistics.ts';

export interface Pairs {
  readonly spec: FigureSpec;
  readonly peer: string;
  readonly client: string;
  /** One per repeat. Both samples of a repeat were measured directly after each other. */
  readonly logdrive: readonly number[];
  readonly theirs: readonly number[];
}

/** @throws if the numbers of samples differ. */
export function ratioOf({ spec, peer, client, logdrive, theirs }: Pairs): Ratio {
  if (logdrive.length !== theirs.length) {
    throw new RangeError(`${spec.name}: ${logdrive.length} samples of logdrive, ${theirs.length} of ${peer}`);
  }
  const ratios = logdrive.map((value, at) => value / theirs[at]!);
  const { name: work, unit, better, target } = spec;
  return {
    work,
    unit,
    better,
    peer,
    client,
    ratio: median(ratios),
    ratios,
    logdriveMedian: median(logdrive),
    peerMedian: median(theirs),
    ...(target !== undefined && { target }),
  };
}
