/**
 * The setup file of real-time tests, whose waits have no deadlines. When a test times out or its file ends, it prints
 * what is still awaited, and rejects those waits so that their callers clean up.
 */
import { afterAll, beforeEach } from 'vitest';
import { disableDeadlines } from './eventually.ts';

const pending = disableDeadlines();

function endWaits(): void {
  for (const { describe, reject } of pending) {
    const message = `still waiting for ${describe()}`;
    console.error(message);
    reject(new Error(message));
  }
}

beforeEach(({ signal }) => signal.addEventListener('abort', endWaits));
afterAll(endWaits);
