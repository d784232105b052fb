/** The part of a back end that concerns flows. No job has children, and whatever would add one throws. */
import type { IQueueBackend } from 'bullmq';
import { unsupported } from './errors.ts';
import { Lifecycle } from './lifecycle.ts';

export class WithoutFlows extends Lifecycle {
  forQueue(): never {
    throw unsupported('flows');
  }

  parseNodeKey(): never {
    throw unsupported('flows');
  }

  async addFlow(): Promise<never> {
    throw unsupported('flows');
  }

  async moveToWaitingChildren(): Promise<never> {
    throw unsupported('flows (moveToWaitingChildren)');
  }

  async removeChildDependency(): Promise<never> {
    throw unsupported('flows (removeChildDependency)');
  }

  async removeUnprocessedChildren(): Promise<never> {
    throw unsupported('flows (removeUnprocessedChildren)');
  }

  async paginate(): ReturnType<IQueueBackend['paginate']> {
    return { cursor: '0', items: [], total: 0, jobs: [] };
  }

  async getDependencies(): ReturnType<IQueueBackend['getDependencies']> {
    return { processed: {}, unprocessed: [], ignored: {}, failed: [] };
  }

  async getDependencyCounts(_id: string, types: string[]): Promise<number[]> {
    return types.map(() => 0);
  }

  async getProcessedChildrenValues(): Promise<Record<string, string>> {
    return {};
  }

  async getIgnoredChildrenFailures(): Promise<Record<string, string>> {
    return {};
  }
}
