/**
 * Checks steps and answers by what handlers and people see (P25).
 *
 * - A step whose result was returned never runs again. Each execution has the same key.
 * - Neither does a step whose failure the handler has caught, once the wait of its fallback has begun.
 * - step() returns what one execution returned, with its types, and the same in every attempt.
 * - No attempt begins while the handler or a step of another one runs, unless that worker was stopped or told to stop.
 * - waitFor() returns the first answer, and finds every answer that was acknowledged before.
 * - A wait that has timed out has no acknowledged answer, and a race has the same winner in every attempt.
 * - A job that waits is not delivered without an answer, and an answer does not end a postponement.
 */
import { inspect, isDeepStrictEqual } from 'node:util';
import type { Job } from '../../../src/client/queue/job.ts';
import { TIMED_OUT } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { Violation } from '../invariants/view.ts';
import { isStopped } from '../queues/settling.ts';
import { type Order, questionsOf, TIMED } from './orders.ts';

export interface Attempt {
  readonly worker: SimClient;
  readonly job: Job<Order, unknown>;
  readonly story: OrderStory;
  /** The handler and the steps that are running. */
  running: number;
  isPostponed: boolean;
  /** The names for which waitFor() has found no answer. */
  readonly awaited: Set<string>;
  /** Whether a step has returned after such a waitFor(), so that the job runs again at once. */
  isRepeated?: boolean;
}

export interface StepStory {
  readonly key: string;
  runs: number;
  readonly returned: unknown[];
  stored?: { readonly result: unknown };
  hasFallenBack?: boolean;
}

interface Question {
  /** All answers that were sent, whatever their outcome. */
  readonly sent: Set<string>;
  /** The answer that was acknowledged, or that waitFor() has returned, or TIMED_OUT. */
  first?: string;
  /** The winner of the race between the answer and a sleep. */
  winner?: string;
}

export interface OrderStory {
  readonly id: string;
  readonly order: Order;
  readonly attempts: Attempt[];
  readonly steps: Map<string, StepStory>;
  readonly questions: Map<string, Question>;
  /** A handler has reached its end, so the answers may be deleted at any time. */
  isFinished: boolean;
  /** The attempt that has postponed the job beyond the end of the run. */
  parkedBy?: Attempt;
  /** The latest attempt when the queue listed the job as waiting for an answer. */
  waitsAfter?: Attempt | undefined;
}

export class StepOracle {
  readonly #fail: (error: unknown) => void;
  readonly #stories = new Map<string, OrderStory>();

  constructor(fail: (error: unknown) => void) {
    this.#fail = fail;
  }

  /** The jobs that still have work to do. */
  get open(): readonly OrderStory[] {
    return [...this.#stories.values()].filter(({ isFinished, parkedBy }) => !isFinished && parkedBy === undefined);
  }

  get unfinished(): readonly OrderStory[] {
    return [...this.#stories.values()].filter(({ isFinished }) => !isFinished);
  }

  /** Registers a job whose append was acknowledged, or that was delivered. */
  storyOf(id: string, order: Order): OrderStory {
    const known = this.#stories.get(id);
    if (known !== undefined) return known;
    const questions = new Map(questionsOf(order).map((name) => [name, { sent: new Set<string>() }]));
    const story: OrderStory = { id, order, attempts: [], steps: new Map(), questions, isFinished: false };
    this.#stories.set(id, story);
    return story;
  }

  began(worker: SimClient, job: Job<Order, unknown>): Attempt {
    const story = this.storyOf(job.id, job.value);
    const { attempts, parkedBy, waitsAfter } = story;
    const isAfter = (other: Attempt | undefined): other is Attempt =>
      other !== undefined && other.job.grant < job.grant;
    const busy = attempts.find((other) => isAfter(other) && isUnderWay(other));
    if (busy !== undefined) this.#violated(story, `begins again while its attempt in ${busy.worker.name} still runs`);
    if (isAfter(parkedBy)) this.#violated(story, 'begins again long before the end of its postpone()');
    const isAnswered = (name: string): boolean => Boolean(story.questions.get(name)?.sent.size);
    if (isAfter(waitsAfter) && !waitsAfter.isRepeated && ![...waitsAfter.awaited].some(isAnswered)) {
      this.#violated(story, `waits for ${[...waitsAfter.awaited]}, and begins again without an answer`);
    }
    const attempt = { worker, job, story, running: 1, isPostponed: false, awaited: new Set<string>() };
    attempts.push(attempt);
    return attempt;
  }

  finished({ story }: Attempt): void {
    story.isFinished = true;
  }

  parked(attempt: Attempt): void {
    const { job, story } = attempt;
    // A worker that has lost the job may have postponed nothing.
    if (!job.signal.aborted) story.parkedBy ??= attempt;
  }

  /** The queue lists the job as waiting. That is the work of an attempt that has begun by now. */
  listedAsWaiting(id: string): void {
    const attempts = this.#stories.get(id)?.attempts;
    const latest = attempts?.toSorted((a, b) => a.job.grant - b.job.grant).at(-1);
    if (latest === undefined) return;
    // The list may show a wait that ends by itself.
    if (latest.story.order.parts.some((part) => TIMED.includes(part))) return;
    // With several attempts, the list may show an earlier one.
    const isOnly = latest.story.attempts.filter(({ awaited }) => awaited.size > 0).every((each) => each === latest);
    if (isOnly && latest.awaited.size > 0) latest.story.waitsAfter = latest;
  }

  /** @returns the number of this execution. */
  stepBegan({ story }: Attempt, name: string, key: string): number {
    const step = story.steps.get(name) ?? { key, runs: 0, returned: [] };
    story.steps.set(name, step);
    if (step.stored !== undefined) this.#violated(story, `runs step ${name} again after its result was stored`);
    if (step.hasFallenBack) this.#violated(story, `runs step ${name} again after its fallback has begun`);
    if (step.key !== key) this.#violated(story, `runs step ${name} with the keys ${step.key} and ${key}`);
    step.runs += 1;
    return step.runs;
  }

  stepReturns({ story }: Attempt, name: string, result: unknown): void {
    story.steps.get(name)!.returned.push(result);
  }

  stepResolved(attempt: Attempt, name: string, result: unknown): void {
    const { story } = attempt;
    attempt.isRepeated ||= attempt.awaited.size > 0;
    const step = story.steps.get(name);
    const possible = step?.stored === undefined ? (step?.returned ?? []) : [step.stored.result];
    if (step !== undefined && possible.some((each) => isDeepStrictEqual(each, result))) step.stored = { result };
    else this.#violated(story, `gets ${shown(result)} from step ${name}, which returned ${shown(possible)}`);
  }

  /** @returns the function to call with the answer, or with undefined if there is none. */
  waiting(attempt: Attempt, name: string): (answer: string | undefined) => void {
    const { story } = attempt;
    const before = story.questions.get(name)?.first;
    return (answer) => {
      const step = name.startsWith('fallback') ? story.steps.get(name) : undefined;
      if (step !== undefined && !step.hasFallenBack) this.fellBack(step);
      if (answer !== undefined) return this.answered(story, name, answer);
      attempt.awaited.add(name);
      if (before !== undefined && !story.isFinished) this.#violated(story, `has lost its answer to ${name}`);
    };
  }

  /** The handler has caught the step's failure, and the worker has not refused its next call. */
  protected fellBack(step: StepStory): void {
    step.hasFallenBack = true;
  }

  /** The answer was acknowledged, or waitFor() has returned it or has timed out. */
  answered(story: OrderStory, name: string, answer: string): void {
    const question = story.questions.get(name);
    if (question === undefined || !(answer === TIMED_OUT || question.sent.has(answer))) {
      this.#violated(story, `gets ${shown(answer)} for ${name}, which nobody sent`);
      return;
    }
    question.first ??= answer;
    if (question.first === answer || story.isFinished) return;
    this.#violated(story, `takes the answer of ${answer} to ${name} after that of ${question.first}`);
  }

  raceEnded(story: OrderStory, name: string, winner: string): void {
    const question = story.questions.get(name)!;
    question.winner ??= winner;
    if (question.winner === winner || story.isFinished) return;
    this.#violated(story, `lets ${winner} win the race ${name}, which ${question.winner} has won before`);
  }

  #violated({ id, order }: OrderStory, what: string): void {
    this.#fail(new Violation(`job ${id} (${order.parts}) ${what}`));
  }
}

/** The attempt is running, and its worker has no reason to stop it. */
function isUnderWay({ running, isPostponed, job, worker }: Attempt): boolean {
  return running > 0 && !isPostponed && !job.signal.aborted && !isStopped(worker);
}

function shown(value: unknown): string {
  return inspect(value, { depth: 4, breakLength: Number.POSITIVE_INFINITY });
}
