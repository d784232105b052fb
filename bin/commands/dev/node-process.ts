/**
 * Runs `logdrive serve` as a child process of `logdrive dev`. When the parent process ends for any reason, the IPC
 * channel closes and the child drains and exits, so no node outlives its supervisor.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { IS_WINDOWS } from '../../cli/windows.ts';
import type { Child, ChildEvents } from './supervisor.ts';

/** A message that a supervised node sends to its parent process. */
export type NodeMessage = { readonly kind: 'ready' } | { readonly kind: 'origin-refused'; readonly origin: string };

/**
 * Settings that must exist before the process starts. Variables that are already set take precedence.
 * Thread pool: large enough that flushes always leave a thread for reads. Allocator: glibc gives each thread its own
 * arena, which retains memory of freed buffers; a single arena needs less memory and is not slower
 * (docs/performance.md). Other C libraries ignore it.
 */
const ENVIRONMENT = { UV_THREADPOOL_SIZE: '12', MALLOC_ARENA_MAX: '1' };

/**
 * A young generation of 8 MiB saves up to 15 MB per node under load, since several nodes share a developer's machine,
 * and is collected half as often as one of 4 MiB. A node started by `serve` keeps Node's default of 16 MiB
 * (docs/performance.md). This flag only works at process start; logdrive.cts sets the others.
 */
const ENGINE_FLAGS = ['--max-semi-space-size=8'];

export interface NodeCommand {
  /** Arguments after `serve`. */
  readonly flags: readonly string[];
  /** Called for each line that the node writes. */
  readonly onLine: (line: string) => void;
  readonly onOriginRefused: (origin: string) => void;
}

/** The executable of this process. It cannot be found relative to this module, which is part of a bundle. */
export function executable(): string {
  const [, path] = process.argv;
  if (path === undefined) throw new Error('cannot start nodes: this process was not started from a file');
  return path;
}

export function spawnNode(command: NodeCommand, events: ChildEvents): Child {
  const child = spawn(process.execPath, [...ENGINE_FLAGS, executable(), 'serve', '--supervised', ...command.flags], {
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    // The node gets its own process group, so that Ctrl-C in the terminal only reaches the supervisor, which then stops
    // the nodes.
    detached: true,
    env: { ...ENVIRONMENT, ...process.env },
  });
  for (const stream of [child.stdout, child.stderr]) {
    if (stream !== null) createInterface({ input: stream }).on('line', command.onLine);
  }
  child.on('message', (message: NodeMessage) => {
    if (message.kind === 'ready') events.onReady();
    else command.onOriginRefused(message.origin);
  });
  // 'close' is emitted after the last line was read; 'error' instead if the process could not be started.
  let hasEnded = false;
  const end = (code: number | null, signal: string | null): void => {
    if (hasEnded) return;
    hasEnded = true;
    events.onExit({ code: code ?? undefined, signal: signal ?? undefined });
  };
  child.on('close', end);
  child.on('error', (error) => {
    command.onLine(error.message);
    if (child.pid === undefined) end(1, null);
  });
  const kill: Child['kill'] = (signal) => {
    // On Windows, every signal ends a process immediately. The message can only fail if the node has ended.
    if (signal === 'SIGTERM' && IS_WINDOWS) child.send('stop', () => undefined);
    else child.kill(signal);
  };
  return { pid: child.pid, kill };
}
