import { onTestFinished, vi } from 'vitest';
import { Publisher } from '../../../../src/features/transactions/publisher.ts';
import { LogError } from '../../../../src/protocol/index.ts';

export interface Stall {
  /** Whether a commit has tried to publish. */
  readonly isReached: boolean;
  end(): void;
}

const { publish } = Publisher.prototype;
const stalls = new Map<string, { isReached: boolean }>();

/** Stalls the commits of a group after their holds, on all nodes of this process. */
export function stallCommits(group: string): Stall {
  const stall = { isReached: false, end: () => void stalls.delete(group) };
  stalls.set(group, stall);
  const spy = vi.spyOn(Publisher.prototype, 'publish');
  spy.mockImplementation(async function (this: Publisher, commit, ...rest) {
    const own = stalls.get(commit.claim.group);
    if (own === undefined) return await publish.call(this, commit, ...rest);
    own.isReached = true;
    throw new LogError('NO_LEADER');
  });
  onTestFinished(() => {
    stall.end();
    spy.mockRestore();
  });
  return stall;
}
