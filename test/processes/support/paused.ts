const REPEAT_MS = 10;

/**
 * Keeps a process stopped while `work` runs. One SIGSTOP is not enough: when the whole test run is suspended and
 * resumed, every process in its group gets SIGCONT.
 */
export async function whilePaused<T>(
  target: { signal(signal: NodeJS.Signals): void },
  work: () => Promise<T>,
): Promise<T> {
  target.signal('SIGSTOP');
  const timer = setInterval(() => target.signal('SIGSTOP'), REPEAT_MS);
  try {
    return await work();
  } finally {
    clearInterval(timer);
    target.signal('SIGCONT');
  }
}
