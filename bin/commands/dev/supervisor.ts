/**
 * Keeps the node processes of a development cluster running: starts them, restarts a node that died with increasing
 * delays, and stops them all. Processes, timers and the clock come from SupervisorEnv.
 *
 * If a node exits before it was ever ready, a restart would not help (a port in use, an invalid flag), so the whole
 * cluster is stopped. A node that was killed by a signal is always restarted.
 *
 *   starting --ready--> running --exit--> waiting --delay--> starting
 *   any --stop()--> stopping --exit--> stopped
 */
import { backoffMs } from '../../../src/base/backoff.ts';

export interface ChildExit {
  /** The exit code; undefined if a signal ended the process. */
  readonly code: number | undefined;
  readonly signal: string | undefined;
}

export interface Child {
  readonly pid: number | undefined;
  kill(signal: 'SIGTERM' | 'SIGKILL'): void;
}

export interface ChildEvents {
  onReady(): void;
  /** Called exactly once, also if the process could not be started. */
  onExit(exit: ChildExit): void;
}

export interface SupervisorEnv {
  spawn(nodeId: string, events: ChildEvents): Child;
  after(delayMs: number, fn: () => void): { cancel(): void };
  monotonicMs(): number;
  log(line: string): void;
  /** Requests the reason why a running node is not ready. */
  whyNotReady(nodeId: string): Promise<string>;
}

/** Delay before a node is restarted. It doubles with every crash in a row, up to the maximum. */
export const RESTART_DELAY_MS_MIN = 100;
export const RESTART_DELAY_MS_MAX = 5_000;
/** After running this long, a node is restarted with the minimum delay again. */
const STABLE_AFTER_MS = 10_000;
/** If a node is not ready by then, the reason is printed. */
export const READY_TIMEOUT_MS = 10_000;

interface Node {
  readonly id: string;
  child: Child | undefined;
  restart: { cancel(): void } | undefined;
  /** This timer runs while the node is not ready. */
  readyTimeout: { cancel(): void } | undefined;
  /** The node was ready at least once, in any of its processes. */
  wasReady: boolean;
  startedMs: number;
  /** Crashes in a row without a stable run in between. */
  crashes: number;
}

/** Why the cluster was stopped. */
export type ClusterEnd = { readonly kind: 'stopped' } | { readonly kind: 'failed'; readonly nodeId: string };

export class Supervisor {
  readonly #env: SupervisorEnv;
  readonly #nodes: readonly Node[];
  readonly #stopDeadlineMs: number;
  readonly #end: { readonly promise: Promise<ClusterEnd>; resolve(end: ClusterEnd): void };
  readonly #allReady: { readonly promise: Promise<void>; resolve(): void };
  /** Set by the first stop or failure. No process is started afterwards. */
  #stopping: ClusterEnd | undefined;
  #deadline: { cancel(): void } | undefined;

  constructor(env: SupervisorEnv, options: { readonly nodeIds: readonly string[]; readonly stopDeadlineMs: number }) {
    this.#env = env;
    this.#stopDeadlineMs = options.stopDeadlineMs;
    this.#nodes = options.nodeIds.map((id) => ({
      id,
      child: undefined,
      restart: undefined,
      readyTimeout: undefined,
      wasReady: false,
      startedMs: 0,
      crashes: 0,
    }));
    this.#end = withResolvers();
    this.#allReady = withResolvers();
  }

  /** Resolves when all processes have ended. */
  get ended(): Promise<ClusterEnd> {
    return this.#end.promise;
  }

  /** Resolves when every node was ready at least once; never if one fails before that. */
  get ready(): Promise<void> {
    return this.#allReady.promise;
  }

  /** Process id of a node; undefined while it is not running. */
  pidOf(nodeId: string): number | undefined {
    return this.#nodes.find(({ id }) => id === nodeId)?.child?.pid;
  }

  start(): void {
    for (const node of this.#nodes) this.#startNode(node);
  }

  /** Drains all nodes, and kills those that have not ended by the deadline. Further calls have no effect. */
  stop(): void {
    this.#beginStop({ kind: 'stopped' });
  }

  /** Kills all remaining processes immediately. */
  kill(): void {
    this.stop();
    for (const node of this.#nodes) node.child?.kill('SIGKILL');
  }

  #startNode(node: Node): void {
    node.restart = undefined;
    node.startedMs = this.#env.monotonicMs();
    node.readyTimeout = this.#env.after(READY_TIMEOUT_MS, () => void this.#onReadyTimeout(node));
    node.child = this.#env.spawn(node.id, {
      onReady: () => this.#onReady(node),
      onExit: (exit) => this.#onExit(node, exit),
    });
  }

  async #onReadyTimeout(node: Node): Promise<void> {
    const { child } = node;
    const reason = await this.#env.whyNotReady(node.id);
    if (child !== undefined && child === node.child) this.#env.log(`${node.id} is not ready yet: ${reason}`);
  }

  #onReady(node: Node): void {
    node.readyTimeout?.cancel();
    if (node.crashes > 0) this.#env.log(`${node.id} is running again (pid ${node.child?.pid})`);
    node.wasReady = true;
    if (this.#nodes.every((each) => each.wasReady)) this.#allReady.resolve();
  }

  #onExit(node: Node, exit: ChildExit): void {
    const pid = node.child?.pid;
    node.child = undefined;
    node.readyTimeout?.cancel();
    if (this.#stopping !== undefined) {
      if (exit.code !== 0) this.#env.log(`${node.id} ${describeExit(exit)} while stopping`);
      this.#maybeEnd();
      return;
    }
    if (!node.wasReady && exit.signal === undefined) {
      this.#env.log(`${node.id} could not start (${describeExit(exit)}); stopping all nodes`);
      this.#beginStop({ kind: 'failed', nodeId: node.id });
      return;
    }
    if (this.#env.monotonicMs() - node.startedMs >= STABLE_AFTER_MS) node.crashes = 0;
    const delayMs = backoffMs(RESTART_DELAY_MS_MIN, RESTART_DELAY_MS_MAX, node.crashes);
    node.crashes++;
    this.#env.log(`${node.id} (pid ${pid}) ${describeExit(exit)}; restarting it in ${delayMs} ms`);
    node.restart = this.#env.after(delayMs, () => this.#startNode(node));
  }

  #beginStop(end: ClusterEnd): void {
    if (this.#stopping !== undefined) return;
    this.#stopping = end;
    for (const node of this.#nodes) {
      node.restart?.cancel();
      node.child?.kill('SIGTERM');
    }
    this.#deadline = this.#env.after(this.#stopDeadlineMs, () => {
      for (const node of this.#nodes) {
        if (node.child === undefined) continue;
        this.#env.log(`${node.id} did not stop within ${this.#stopDeadlineMs} ms; killing it`);
        node.child.kill('SIGKILL');
      }
    });
    this.#maybeEnd();
  }

  #maybeEnd(): void {
    if (this.#stopping === undefined || this.#nodes.some((node) => node.child !== undefined)) return;
    this.#deadline?.cancel();
    this.#end.resolve(this.#stopping);
  }
}

function describeExit(exit: ChildExit): string {
  return exit.signal === undefined ? `exited with code ${exit.code}` : `was killed by ${exit.signal}`;
}

function withResolvers<T = void>(): { readonly promise: Promise<T>; resolve(value: T): void } {
  let resolve!: (value: T) => void;
  const promise = new Promise<T>((settle) => {
    resolve = settle;
  });
  return { promise, resolve };
}
