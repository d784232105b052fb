/**
 * Runs a queue worker until the command gets a signal. The first signal shuts it down gracefully: running jobs finish,
 * and the others go to other workers. The second signal ends the command at once.
 */
import type { Client, Job, WorkOptions } from '../../../src/client/index.ts';
import { EXIT_INTERRUPTED, ExitError } from '../../cli/exit.ts';
import { STOP_SIGNALS, withoutCopies } from '../../cli/signals.ts';

export interface WorkPlan {
  readonly topic: string;
  readonly queue: string;
  readonly options: WorkOptions;
  readonly handle: (job: Job<Uint8Array>) => unknown;
  /** Called at the second signal, before the command ends. */
  readonly onSecondSignal?: () => void;
}

/** @throws ExitError after a signal, LogError when the worker failed. */
export async function workUntilSignal(client: Client, plan: WorkPlan): Promise<void> {
  const { topic, queue, options, handle, onSecondSignal } = plan;
  const worker = client.topic(topic).queue(queue).work(handle, options);
  let signals = 0;
  const stopped = new Promise<void>((resolve) => {
    const onSignal = withoutCopies(() => {
      signals += 1;
      if (signals === 1) worker.drain().then(resolve, resolve);
      else {
        onSecondSignal?.();
        resolve();
      }
    });
    for (const signal of STOP_SIGNALS) process.on(signal, onSignal);
  });
  await Promise.race([worker.closed, stopped]);
  if (signals > 0) throw new ExitError(EXIT_INTERRUPTED);
}
