/** Makes one flush fail by system call injection. The node must log the error and exit, without retrying the flush. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import type { Fault } from './fault.ts';

/** System calls that a node uses for durable writes on Linux. */
export const DURABLE_CALLS = 'pwrite64,pwritev,pwritev2,fsync,fdatasync';
const ENDED_WITHIN_MS = 20_000;

/** @returns why system calls cannot be injected on this machine; undefined if they can. */
export function whyNoInjection(): string | undefined {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'failing flushes need root on Linux';
  return existsSync('/usr/bin/strace') ? undefined : 'failing flushes need strace (Debian: strace)';
}

export const FLUSH_ERRORS: readonly Fault[] = (['leader', 'follower'] as const).map((role) => ({
  name: `EIO on a flush of the ${role}`,
  group: 'flush error',
  needsImages: false,
  events: 1,
  run: async (lab) => {
    const { node } = await lab.pick(role);
    const logFrom = node.log.length;
    const args = ['-f', '-qq', '-o', '/dev/null', '-p', String(node.pid)];
    const inject = [`-e`, `trace=${DURABLE_CALLS}`, '-e', `inject=${DURABLE_CALLS}:error=EIO:when=1`];
    const strace = spawn('strace', [...args, ...inject], { stdio: 'ignore' });
    const straceEnded = once(strace, 'close');
    try {
      const { code } = await node.exited(ENDED_WITHIN_MS);
      const lastLine = node.log.slice(logFrom).trim().split('\n').at(-1) ?? '';
      return {
        tookEffect: code !== 0 && code !== null && /EIO/.test(node.log.slice(logFrom)),
        detail: `${node.id} ended with code ${code}: ${lastLine.slice(0, 300)}`,
      };
    } finally {
      strace.kill('SIGKILL');
      await straceEnded;
    }
  },
}));
