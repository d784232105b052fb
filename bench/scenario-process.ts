/** Runs scenarios one after the other, each in its own process, so that they do not influence each other. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';

export const SIGNALS: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP'];

/** Time for a scenario to stop its servers after SIGTERM, before it is killed. */
const CLEANUP_MS_MAX = 30_000;

export type Outcome = 'done' | 'failed' | 'timed out' | 'interrupted';

/**
 * Runs Node.js with `args`, and forwards signals to it.
 * @param limitMs Time after which the process is told to clean up and exit.
 */
export async function runScenarioProcess(args: readonly string[], limitMs?: number): Promise<Outcome> {
  // The child has its own process group, so that Ctrl-C reaches it only once, through this process.
  const child: ChildProcess = spawn(process.execPath, args, {
    stdio: ['ignore', 'inherit', 'inherit'],
    detached: true,
  });
  let isInterrupted = false;
  let isLate = false;
  const onSignal = (signal: NodeJS.Signals): void => {
    isInterrupted = true;
    child.kill(signal);
  };
  const onLimit = (): void => {
    isLate = true;
    child.kill('SIGTERM');
    timer = setTimeout(() => child.kill('SIGKILL'), CLEANUP_MS_MAX);
  };
  let timer = limitMs === undefined ? undefined : setTimeout(onLimit, limitMs);
  for (const signal of SIGNALS) process.on(signal, onSignal);
  try {
    const [code] = await once(child, 'close');
    if (isInterrupted) return 'interrupted';
    if (code === 0) return 'done';
    return isLate ? 'timed out' : 'failed';
  } finally {
    clearTimeout(timer);
    for (const signal of SIGNALS) process.off(signal, onSignal);
  }
}
