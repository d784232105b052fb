import { describe, expect, test } from 'vitest';
import {
  type ChildEvents,
  READY_TIMEOUT_MS,
  RESTART_DELAY_MS_MAX,
  Supervisor,
} from '../../../bin/commands/dev/supervisor.ts';

/** Simulated processes and timers. */
class World {
  nowMs = 0;
  readonly spawned: string[] = [];
  readonly signals: string[] = [];
  readonly lines: string[] = [];
  readonly events = new Map<string, ChildEvents>();
  #timers: { dueMs: number; fn: () => void }[] = [];
  #pid = 100;
  readonly supervisor: Supervisor;

  constructor(nodeIds: readonly string[] = ['n1', 'n2', 'n3']) {
    this.supervisor = new Supervisor(
      {
        spawn: (id, events) => {
          this.spawned.push(id);
          this.events.set(id, events);
          return { pid: this.#pid++, kill: (signal) => void this.signals.push(`${id} ${signal}`) };
        },
        after: (delayMs, fn) => {
          const timer = { dueMs: this.nowMs + delayMs, fn };
          this.#timers.push(timer);
          return { cancel: () => this.#cancel(timer) };
        },
        monotonicMs: () => this.nowMs,
        log: (line) => void this.lines.push(line),
        whyNotReady: async (id) => `${id} waits for a peer`,
      },
      { nodeIds, stopDeadlineMs: 10_000 },
    );
    this.supervisor.start();
  }

  #cancel(timer: { dueMs: number; fn: () => void }): void {
    this.#timers = this.#timers.filter((each) => each !== timer);
  }

  allReady(): this {
    for (const events of this.events.values()) events.onReady();
    return this;
  }

  die(id: string, exit: { code?: number; signal?: string }): void {
    this.events.get(id)!.onExit({ code: exit.code, signal: exit.signal });
  }

  passMs(durationMs: number): void {
    this.nowMs += durationMs;
    const due = this.#timers.filter((timer) => timer.dueMs <= this.nowMs);
    this.#timers = this.#timers.filter((timer) => timer.dueMs > this.nowMs);
    for (const timer of due) timer.fn();
  }

  get timers(): number {
    return this.#timers.length;
  }
}

describe('Supervisor', () => {
  test('is ready when every node is ready', async () => {
    const world = new World();
    expect(world.spawned).toEqual(['n1', 'n2', 'n3']);
    world.allReady();
    await world.supervisor.ready;
    expect(world.lines).toEqual([]);
  });

  test('reports how a node ended, and restarts it', () => {
    const world = new World().allReady();
    world.die('n2', { signal: 'SIGKILL' });
    expect(world.lines).toEqual(['n2 (pid 101) was killed by SIGKILL; restarting it in 100 ms']);
    world.passMs(100);
    expect(world.spawned).toEqual(['n1', 'n2', 'n3', 'n2']);
    world.events.get('n2')!.onReady();
    expect(world.lines.at(-1)).toBe('n2 is running again (pid 103)');
  });

  test('doubles the delay after each crash up to the maximum, and resets it after a stable run', () => {
    const world = new World(['n1']).allReady();
    const delays: number[] = [];
    const dieAgain = (): void => {
      world.die('n1', { code: 1 });
      delays.push(Number(/in (\d+) ms/.exec(world.lines.at(-1)!)![1]));
      world.passMs(delays.at(-1)!);
    };
    for (let i = 0; i < 8; i++) dieAgain();
    expect(delays).toEqual([100, 200, 400, 800, 1600, 3200, RESTART_DELAY_MS_MAX, RESTART_DELAY_MS_MAX]);
    world.passMs(60_000);
    dieAgain();
    expect(delays.at(-1)).toBe(100);
  });

  test('reports why a node is not ready after the timeout', async () => {
    const world = new World();
    world.events.get('n1')!.onReady();
    world.events.get('n3')!.onReady();
    world.passMs(READY_TIMEOUT_MS);
    await Promise.resolve();
    expect(world.lines).toEqual(['n2 is not ready yet: n2 waits for a peer']);
  });

  test('restarts a node that was killed before it was ready', () => {
    const world = new World();
    world.die('n1', { signal: 'SIGKILL' });
    world.passMs(100);
    expect(world.spawned.at(-1)).toBe('n1');
  });

  test('stops the cluster if a node cannot start', async () => {
    const world = new World();
    world.die('n2', { code: 1 });
    expect(world.signals).toEqual(['n1 SIGTERM', 'n3 SIGTERM']);
    world.die('n1', { code: 0 });
    world.die('n3', { code: 0 });
    await expect(world.supervisor.ended).resolves.toEqual({ kind: 'failed', nodeId: 'n2' });
    expect(world.lines).toEqual(['n2 could not start (exited with code 1); stopping all nodes']);
    expect(world.timers).toBe(0);
  });

  test('stop() drains all nodes and does not restart them', async () => {
    const world = new World().allReady();
    world.die('n3', { signal: 'SIGKILL' });
    world.supervisor.stop();
    world.supervisor.stop();
    expect(world.signals).toEqual(['n1 SIGTERM', 'n2 SIGTERM']);
    world.die('n1', { code: 0 });
    world.die('n2', { code: 0 });
    await expect(world.supervisor.ended).resolves.toEqual({ kind: 'stopped' });
    world.passMs(60_000);
    expect(world.spawned).toHaveLength(3);
    expect(world.timers).toBe(0);
  });

  test('kills a node that does not drain in time', async () => {
    const world = new World(['n1']).allReady();
    world.supervisor.stop();
    world.passMs(10_000);
    expect(world.signals).toEqual(['n1 SIGTERM', 'n1 SIGKILL']);
    expect(world.lines).toEqual(['n1 did not stop within 10000 ms; killing it']);
    world.die('n1', { signal: 'SIGKILL' });
    await expect(world.supervisor.ended).resolves.toEqual({ kind: 'stopped' });
  });

  test('kill() does not wait', () => {
    const world = new World(['n1', 'n2']).allReady();
    world.supervisor.stop();
    world.supervisor.kill();
    expect(world.signals).toEqual(['n1 SIGTERM', 'n2 SIGTERM', 'n1 SIGKILL', 'n2 SIGKILL']);
  });
});
