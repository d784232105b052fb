/** Clients for which a part of the cluster is unavailable. */
import { type Client, type ErrorCode, LogError } from '../../../../src/client/index.ts';
import { intercepted } from '../../mirror/support.ts';

/** A client for which no partition of a topic has a leader. */
export function withoutLeaders(client: Client, name: string): Client {
  return intercepted(client, (method, [topic], call) =>
    ['tail', 'readBatches'].includes(method) && topic === name ? Promise.reject(new LogError('NO_LEADER')) : call(),
  );
}

/** A client whose exports of jobs fail with this code. */
export function withoutJobs(client: Client, code: ErrorCode = 'NO_LEADER'): Client {
  return intercepted(client, (_, [operation], call) =>
    operation === 'exportJobs' ? Promise.reject(new LogError(code)) : call(),
  );
}
