/** The jobs of the steps workload. The value of a job lists the parts of its handler. */
import type { Prng } from '../../raft/support/prng.ts';

export const TOPIC = 'orders';
export const QUEUE = 'ship';

/**
 * - `step`: one step. `parallel`: steps in Promise.all().
 * - `wait`: one answer. `either`: the first of two answers. `beside`: an answer and a step in Promise.all().
 * - `fallback`: a step whose failure is caught, and then an answer. The worker refuses that wait.
 * - `nap`: the job is postponed for a moment. `park`: it is postponed beyond the end of the run.
 * - `sleep`: a sleep. `timeout`: an answer with a timeout. `remind`: an answer and a sleep in Promise.race().
 * - `deadline`, `quorum`: an all() that loses or wins a race(). `both`: a race() in an all().
 */
export type Part =
  | 'step'
  | 'parallel'
  | 'wait'
  | 'either'
  | 'beside'
  | 'fallback'
  | 'nap'
  | 'park'
  | 'sleep'
  | 'timeout'
  | 'remind'
  | 'deadline'
  | 'quorum'
  | 'both';

export interface Order {
  readonly name: string;
  readonly parts: readonly Part[];
}

const WAITING: readonly Part[] = ['wait', 'either', 'beside', 'fallback'];
const NESTED: readonly Part[] = ['deadline', 'quorum', 'both'];
const ASKING: readonly Part[] = [...WAITING, 'park', 'timeout', 'remind', ...NESTED];
export const TIMED: readonly Part[] = ['sleep', 'timeout', 'remind', ...NESTED];
const PARTS: readonly Part[] = [...WAITING, 'parallel', 'nap', 'park'];

/** A run uses only some kinds of parts, so that these meet each other more often. */
export function someParts(random: Prng): readonly Part[] {
  return ['step', 'wait', ...PARTS.filter((part) => random.chance(part === 'park' ? 0.25 : 0.5))];
}

/** Drops the parts after a nested race. Some of them work outside of steps, which the worker would refuse. */
export function allowed(parts: readonly Part[]): readonly Part[] {
  const race = parts.findIndex((part) => part === 'deadline' || part === 'quorum');
  return race < 0 ? parts : parts.slice(0, race + 1);
}

/** The names under which people answer. Nobody gives the other answer of `either` or a nested part. */
export function questionsOf({ parts }: Order): readonly string[] {
  return parts.flatMap((part, at) => (ASKING.includes(part) ? [`${part}${at}`] : []));
}

const PLAIN_RESULTS: readonly ((run: number) => unknown)[] = [
  (run) => `parcel ${run}`,
  (run) => ({ run, $date: 'no date', nested: [null, undefined, { at: new Date(run) }] }),
  (run) => Uint8Array.of(run, 255),
  () => undefined,
];

const TYPED_RESULTS: readonly ((run: number) => unknown)[] = [
  (run) => new Map<unknown, unknown>([['ann', run]]).set(7, new Set([run])),
  (run) => Buffer.from(`file ${run}`),
  (run) => ({ vector: Float32Array.of(run, 0.25) }),
];

/** The results that steps return in a run, each as a function of the number of the execution. */
export function someResults(random: Prng): readonly ((run: number) => unknown)[] {
  return [...PLAIN_RESULTS, ...TYPED_RESULTS.filter(() => random.chance(0.15))];
}
