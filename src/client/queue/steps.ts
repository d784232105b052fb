/**
 * The remembered steps of a job: a stream of TOPIC.steps, with a claim for each attempt and the result of each step.
 *
 * Why no step runs again once its result was acknowledged, whatever is killed, paused or cut off:
 *
 * 1. An append demands the version that this attempt has read or made. So an attempt has read every result that was
 *    acknowledged before its claim, and behind the claim no earlier attempt can add one.
 * 2. step() returns a result once it is acknowledged: what follows from it comes later.
 * 3. A step begins only while this worker surely has the job: one that was paused does not begin what another worker
 *    has done since.
 *
 * When a worker dies between a call and the acknowledgement of its result, nobody knows of that call. The next attempt
 * makes it again, with the same key.
 */
import { answerStreamOf, LogError, shown, stepsStreamOf, stepsTopicOf, textProblem } from '../../protocol/index.ts';
import { Backoff, retryDelayMs } from '../connection/backoff.ts';
import { asLogError } from '../connection/requests.ts';
import { bytes } from '../records/codec.ts';
import { ClientStream, type Stream, type StreamHost, type StreamVersion } from '../stream/stream.ts';
import { Reject } from './job.ts';
import { decodeStored, encodeStored } from './stored-value.ts';

/** A job, for one attempt. */
export interface SteppedJob {
  readonly topic: string;
  readonly queue: string;
  readonly id: string;
  readonly eventId: string;
  readonly deliveries: number;
  /** Monotonic: until then no other worker can have it, as far as is known now. */
  readonly heldUntilMs: number;
  /** @throws LogError NOT_HELD unless this worker surely has it. */
  expectHeld(): void;
  /** Another worker has it. */
  lose(): void;
}

/** A record of the stream. */
interface Entry {
  /** The claim of an attempt: the number of its delivery. */
  readonly attempt?: number;
  /** The name of a step that is done. */
  readonly step?: string;
  readonly result?: unknown;
}

const NAME_CHARS_MAX = 100;

type StepsHost = Pick<StreamHost, 'oneShots' | 'platform' | 'settings'>;
type StepsStream = Pick<Stream<Uint8Array>, 'append' | 'delete' | 'fold'>;

export function stepsOf(host: StreamHost, job: SteppedJob): JobSteps {
  // Each queue of the topic has the job under the same id.
  const open = (name: string): StepsStream => new ClientStream(host, stepsTopicOf(job.topic), bytes, name);
  return new JobSteps(host, job, open);
}

export class JobSteps {
  readonly #host: StepsHost;
  readonly #job: SteppedJob;
  readonly #open: (name: string) => StepsStream;
  readonly #stream: StepsStream;
  /** By the name for which the job has waited. */
  readonly #answers = new Map<string, StepsStream>();
  readonly #backoff: Backoff;
  readonly #done = new Map<string, unknown>();
  /** Steps that this attempt has begun, and that have not failed. */
  readonly #begun = new Set<string>();
  /** Of the stream, behind the claim. Undefined: there is none yet, or the outcome of the last append is unknown. */
  #version: StreamVersion | undefined;
  /** What uses the version, one after the other. */
  #last: Promise<unknown> = Promise.resolve();

  /** @param open A stream of the topic for steps. */
  constructor(host: StepsHost, job: SteppedJob, open: (name: string) => StepsStream) {
    this.#host = host;
    this.#job = job;
    this.#open = open;
    this.#stream = open(stepsStreamOf(job.queue, job.id));
    this.#backoff = new Backoff(host.platform.random, host.settings.backoff);
  }

  async run<T>(name: string, step: (key: string) => T | Promise<T>): Promise<T> {
    checkName(name);
    if (this.#begun.has(name)) {
      const what = `This attempt has begun a step ${JSON.stringify(name)} before: give each step a name of its own.`;
      throw new LogError('INVALID', what);
    }
    this.#begun.add(name);
    try {
      await this.#inTurn(() => this.#claim());
      if (!this.#done.has(name)) {
        this.#job.expectHeld();
        const { eventId, queue } = this.#job;
        await this.#keep(name, await step(`${eventId}/${queue}/${encodeURIComponent(name)}`));
      }
    } catch (error) {
      this.#begun.delete(name);
      throw error;
    }
    return this.#done.get(name) as T;
  }

  /** Undefined: there is none yet. */
  async answerTo(name: string): Promise<{ readonly value: unknown } | undefined> {
    checkName(name);
    const stream = this.#open(answerStreamOf(this.#job.queue, this.#job.id, name));
    this.#answers.set(name, stream);
    let answers: readonly Uint8Array[] = [];
    await this.#tryOn(async () => {
      answers = (await stream.fold<typeof answers>((found, answer) => [...found, answer], [])).state;
    });
    const [first] = answers;
    return first && { value: JSON.parse(new TextDecoder().decode(first)) };
  }

  /** Once the job is done. What cannot be deleted then is deleted by the retention of the topic. */
  forgetAfter(done: Promise<void>): void {
    const { heldUntilMs } = this.#job;
    const forget = async (): Promise<void> => {
      await done;
      // What was confirmed later may be a dead letter, which goes on at its last step when it is sent back.
      if (this.#host.platform.clock.monotonicMs() >= heldUntilMs) return;
      await Promise.allSettled([this.#stream, ...this.#answers.values()].map((stream) => stream.delete()));
    };
    // So that drain() waits for it.
    this.#host.oneShots.run(stepsTopicOf(this.#job.topic), forget).catch(() => undefined);
  }

  /** The step has had its effect by now. So a result that fits only without its exact types is stored without them. */
  async #keep(name: string, value: unknown): Promise<void> {
    if ((await this.#store(name, value, true)) === undefined) return;
    const refusal = await this.#store(name, value, false);
    if (refusal === undefined) return;
    const what = `The result of step ${JSON.stringify(name)} cannot be kept: ${refusal.message.replace(/\.?$/, '.')}`;
    throw new Reject(`${what} Return less, such as the name of a file.`, { cause: refusal });
  }

  /** @returns the reason if the result has no JSON, or is too large. */
  async #store(name: string, value: unknown, isExact: boolean): Promise<Error | undefined> {
    let isEncoded = false;
    try {
      const entry = encodeStored({ step: name, result: value } satisfies Entry, isExact);
      isEncoded = true;
      await this.#inTurn(async () => {
        // After an append with an unknown outcome, the claim reads whether the result is there.
        await this.#claim();
        if (this.#done.has(name)) return;
        await this.#append(entry);
        this.#learn(entry);
      });
      return undefined;
    } catch (error) {
      if (isEncoded && asLogError(error).code !== 'TOO_LARGE') throw error;
      return error as Error;
    }
  }

  /** Begins the attempt, or goes on with it when the version is unknown. */
  async #claim(): Promise<void> {
    const entry = encodeStored({ attempt: this.#job.deliveries } satisfies Entry);
    // Most jobs need one attempt, and have no stream before.
    for (let isNew = this.#job.deliveries === 1; this.#version === undefined; isNew = false) {
      const version = isNew ? 'new' : await this.#read();
      this.#job.expectHeld();
      this.#version = version;
      try {
        await this.#append(entry);
      } catch (error) {
        this.#version = undefined;
        // An attempt before this one was faster: its result counts.
        if (!LogError.is(error) || error.code !== 'VERSION_CONFLICT') throw error;
      }
    }
  }

  async #read(): Promise<StreamVersion> {
    const learn = (_: unknown, entry: Uint8Array): unknown => this.#learn(entry);
    return (await this.#stream.fold(learn, undefined)).version;
  }

  #learn(entry: Uint8Array): void {
    const { step, result } = decodeStored(entry) as Entry;
    if (step !== undefined) this.#done.set(step, result);
  }

  async #append(entry: Uint8Array): Promise<void> {
    const ifVersion = this.#version;
    this.#version = undefined;
    try {
      this.#version = (await this.#stream.append(entry, { ifVersion })).offset;
    } catch (error) {
      if (asLogError(error).outcome === 'none') this.#version = ifVersion;
      throw error;
    }
  }

  /**
   * Uses the version, one caller after the other. An outage must not lose the work of a step: this tries again as long
   * as the worker has the job.
   */
  async #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#last.then(() => this.#tryOn(work));
    this.#last = done.catch(() => undefined);
    await done;
  }

  async #tryOn(work: () => Promise<void>): Promise<void> {
    while (!(await this.#tried(work)));
  }

  async #tried(work: () => Promise<void>): Promise<boolean> {
    const { platform, settings } = this.#host;
    try {
      await work();
      return true;
    } catch (caught) {
      const error = asLogError(caught);
      if (error.code === 'VERSION_CONFLICT') this.#job.lose();
      this.#job.expectHeld();
      if (error.code === 'TOPIC_NOT_FOUND') {
        const what = `The steps of a job need topic "${stepsTopicOf(this.#job.topic)}": ensureQueue({ steps: true }) creates it.`;
        throw new LogError(error.code, what, { cause: error });
      }
      if (!error.retriable || !settings.retries) throw error;
      await new Promise<void>((resolve) => {
        platform.timers.after(retryDelayMs(this.#backoff, error, settings), resolve);
      });
      return false;
    }
  }
}

function checkName(name: string): void {
  const problem = typeof name === 'string' ? textProblem(name) : `is ${shown(name)}`;
  if (problem !== undefined) throw new LogError('INVALID', `The name of a step is text; this one ${problem}.`);
  if (name.length === 0 || name.length > NAME_CHARS_MAX) {
    throw new LogError('INVALID', `The name of a step has 1 to ${NAME_CHARS_MAX} characters, not ${name.length}.`);
  }
}
