/** Lets the leader of a queue store what an earlier release has stored. */
import { onTestFinished, vi } from 'vitest';
import { QueueLog } from '../../../../src/features/queues/leader/queue-log.ts';
import type { QueueCommand } from '../../../../src/features/queues/machine/index.ts';

/** Changes each command of a queue before it is proposed. @returns the function that ends this. */
export function rewriteCommands(rewrite: (command: QueueCommand) => QueueCommand): () => void {
  const { propose } = QueueLog.prototype;
  const spy = vi.spyOn(QueueLog.prototype, 'propose').mockImplementation(function (this: QueueLog, command) {
    return propose.call(this, rewrite(command));
  });
  onTestFinished(() => spy.mockRestore());
  return () => spy.mockRestore();
}
