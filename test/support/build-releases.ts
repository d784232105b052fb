/** A global setup of vitest. A build blocks its process, so inside a test it would use up the timeouts of clients. */
import { hasReleased, Released, VERSIONS } from './released.ts';

export async function setup(): Promise<void> {
  if (!hasReleased) return;
  for (const version of VERSIONS) await Released.build(version);
}
