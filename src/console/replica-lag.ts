/** Polls the lag of followers. */
import type { ReplicaLagList } from '../client/browser.ts';
import { usePolled } from './query.ts';
import { maySeeAll } from './rights.ts';
import type { Session } from './session.ts';

const AGAIN_MS = 5_000;

/** Returns undefined while the lag is unknown: the caller lacks `monitor`, or the last request has failed. */
export function useReplicaLag(
  { client, caller }: Pick<Session, 'client' | 'caller'>,
  topic?: string,
): ReplicaLagList | undefined {
  const { value, problem } = usePolled(
    ['replica lag', topic, maySeeAll(caller)],
    async (signal) => (maySeeAll(caller) ? await client.admin.replicaLag({ topic, signal }) : undefined),
    AGAIN_MS,
  );
  return problem === undefined ? value : undefined;
}
