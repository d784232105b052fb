/** Requests to a leader that was replaced during a pause, and has not noticed yet. */
import type { SimCluster } from './sim-cluster.ts';

const ELECTION_MS = 1_500;
const PAUSE_MS = 3_000;
/** How long the deposed leader stays cut off after the request. */
const CUT_MS = 50;

/**
 * Pauses a leader while the other nodes elect a successor and run `meanwhile`, and then sends it a request.
 * @param meanwhile Gets the id of another node.
 */
export async function askDeposed<T>(
  cluster: SimCluster,
  leader: string,
  meanwhile: (other: string) => Promise<unknown>,
  request: () => Promise<T>,
): Promise<T> {
  const others = [...cluster.nodes.keys()].filter((id) => id !== leader);
  const links = others.flatMap((id) => [`${id}>${leader}`, `${leader}>${id}`]);
  const resumeMs = cluster.time.nowMs + PAUSE_MS;
  for (const link of links) cluster.cut.add(link);
  cluster.pause(leader, PAUSE_MS);
  await cluster.time.advance(ELECTION_MS);
  await cluster.wait(meanwhile(others[0]!), PAUSE_MS - ELECTION_MS);
  // The request comes before the first tick, at which the leader notices the pause.
  await cluster.time.advance(resumeMs - 1 - cluster.time.nowMs);
  cluster.time.add(CUT_MS, undefined, () => {
    for (const link of links) cluster.cut.delete(link);
  });
  return await cluster.wait(request());
}
