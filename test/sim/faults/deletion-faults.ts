/** Files are deleted in the background. A slow deletion lets appends, erasing and crashes overtake it. */
import { awhile, type Fault } from './fault.ts';

export const CRASH_IN_DELETION: Fault = {
  name: 'crash-in-deletion',
  everyMs: 500,
  strike({ cluster, nodeIds }, random) {
    const node = cluster.node(random.pick(nodeIds));
    node.faults.deletionMs = random.pick([10, 200, 1_500]);
    if (node.crashIn !== undefined || random.chance(0.5)) return true;
    const how = random.chance(0.5) ? 'power' : 'kill';
    node.crashIn = { kind: 'remove', path: /\.segment$/, calls: 1 + random.below(3), how, downMs: awhile(random) };
    return true;
  },
};
