/**
 * Loaded into a node with `--import`. It writes a line to the folder TURNS_DIR for each turn of the event loop that took
 * more than TURN_MS of processor time, without garbage collection. The kernel counts what the main thread used, so
 * waiting for a processor does not count. With TURNS_PROFILE=1 the line says which functions took the time.
 */
import { appendFileSync, openSync, readSync } from 'node:fs';
import { Session } from 'node:inspector';
import { PerformanceObserver } from 'node:perf_hooks';
import { setFlagsFromString } from 'node:v8';
import { isMainThread } from 'node:worker_threads';

/** Between two looks. A turn counts with what ran since the look before it. */
const LOOK_MS = 5;
/** Collections are reported some time after they ended. */
const GC_REPORTED_MS = 500;
const PROFILE_MS = 5_000;
const STACKS_SHOWN = 6;
const { TURNS_DIR, TURN_MS = '50', TURNS_PROFILE } = process.env;

if (isMainThread && TURNS_DIR !== undefined) watch(Number(TURN_MS) + LOOK_MS);

function watch(limitMs) {
  const counter = openSync(`/proc/self/task/${process.pid}/schedstat`, 'r');
  const text = Buffer.alloc(64);
  const usedMs = () => Number(text.latin1Slice(0, readSync(counter, text, 0, text.length, 0)).split(' ')[0]) / 1e6;
  // Node.js does not report the steps of incremental marking. Without them, all marking is part of a reported pause.
  setFlagsFromString('--no-incremental-marking');
  const collections = [];
  new PerformanceObserver((list) => collections.push(...list.getEntries())).observe({ entryTypes: ['gc'] });
  const profile = TURNS_PROFILE === '1' ? startProfile() : undefined;
  let last = { atMs: performance.now(), usedMs: usedMs() };
  setInterval(() => {
    const now = { atMs: performance.now(), usedMs: usedMs() };
    const turn = { fromMs: last.atMs, toMs: now.atMs, usedMs: now.usedMs - last.usedMs };
    last = now;
    const isLong = turn.usedMs > limitMs;
    const stacks = profile?.(turn, isLong);
    if (isLong) setTimeout(() => report(turn, stacks), GC_REPORTED_MS).unref();
    // What the profiler took is no turn.
    if (stacks !== undefined) last = { atMs: performance.now(), usedMs: usedMs() };
  }, LOOK_MS).unref();
  setInterval(() => {
    const oldMs = performance.now() - 60_000;
    while (collections[0]?.startTime < oldMs) collections.shift();
  }, 10_000).unref();

  function report({ fromMs, toMs, usedMs: allMs }, stacks) {
    let collectingMs = 0;
    for (const { startTime, duration } of collections) {
      collectingMs += Math.max(0, Math.min(toMs, startTime + duration) - Math.max(fromMs, startTime));
    }
    // A collection takes its time by the clock; the thread had the processor for a part of that.
    const usedByTurnMs = allMs * (1 - Math.min(1, collectingMs / (toMs - fromMs)));
    if (usedByTurnMs <= limitMs) return;
    const line = { atMs: Math.round(performance.timeOrigin + fromMs), usedMs: Math.round(usedByTurnMs), stacks };
    appendFileSync(`${TURNS_DIR}/${process.pid}`, `${JSON.stringify(line)}\n`);
  }
}

/** @returns what says what took the time of a turn, if it was long. */
function startProfile() {
  const session = new Session();
  session.connect();
  session.post('Profiler.enable');
  session.post('Profiler.setSamplingInterval', { interval: 1_000 });
  session.post('Profiler.start');
  const next = () => {
    let stopped;
    session.post('Profiler.stop', (_, { profile }) => {
      stopped = profile;
    });
    session.post('Profiler.start');
    return stopped;
  };
  let sinceMs = performance.now();
  return ({ fromMs, toMs }, isLong) => {
    // A long profile takes long to end.
    if (!isLong && performance.now() - sinceMs < PROFILE_MS) return undefined;
    sinceMs = performance.now();
    const { nodes, samples, timeDeltas } = next();
    const stacks = new Map();
    const parents = new Map(nodes.flatMap(({ id, children = [] }) => children.map((child) => [child, id])));
    const known = new Map(nodes.map((node) => [node.id, node]));
    // The profile ends now, so its times are counted from the end.
    let atMs = sinceMs;
    for (let at = samples.length - 1; at >= 0 && atMs >= fromMs; at -= 1) {
      if (atMs <= toMs) {
        const names = [];
        for (let id = samples[at]; id !== undefined && names.length < 7; id = parents.get(id)) {
          const { functionName, lineNumber } = known.get(id).callFrame;
          names.push(functionName || `(line ${lineNumber})`);
        }
        const stack = names.join(' < ');
        stacks.set(stack, (stacks.get(stack) ?? 0) + timeDeltas[at] / 1_000);
      }
      atMs -= timeDeltas[at] / 1_000;
    }
    const largest = [...stacks].sort(([, a], [, b]) => b - a).slice(0, STACKS_SHOWN);
    return largest.map(([stack, ms]) => `${Math.round(ms)} ms ${stack}`);
  };
}
