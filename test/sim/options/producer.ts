/** Sends jobs through single calls, lists and an outbox, and cancels some. */
import type { Outbox } from '../../../src/client/outbox.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { isNameKey, isReleasedForm, type RecordHeader } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { none } from '../queues/settling.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import { drawJob, drawValue } from './draws.ts';
import type { OptionsOracle } from './oracle.ts';
import type { JobRequest } from './story.ts';

export interface ProducerParts {
  readonly it: SimClient;
  readonly topic: { readonly name: string; readonly streams: boolean };
  readonly queues: readonly string[];
  readonly oracle: OptionsOracle;
  /** Whether every partition admits its jobs. Until then, `named-jobs` covers the calls of version 0.5.0. */
  isAdmitting(): boolean;
  isEnding(): boolean;
  /** The headers of a committed job. */
  someHeaders(): readonly RecordHeader[];
}

/** Bounds the cost of a run whose recovery is slow. */
const JOBS_MAX = 160;
const LIST_MAX = 6;

export class Producer {
  readonly #parts: ProducerParts;
  #jobs = 0;

  constructor(parts: ProducerParts) {
    this.#parts = parts;
  }

  async run(): Promise<void> {
    const { it, topic, isEnding } = this.#parts;
    const outbox = it.sdk.outbox(topic.name, { check: () => 'commit', checkAfterMs: 400 });
    const every = async (pauseMs: number, act: () => Promise<unknown>): Promise<void> => {
      for (; !isEnding() && this.#jobs < JOBS_MAX; await it.sleep(it.random.below(pauseMs))) await act().catch(none);
    };
    await Promise.all([
      every(400, () => this.#enqueue()),
      every(400, () => this.#enqueue()),
      every(400, () => this.#enqueue()),
      every(1_000, () => this.#enqueueList()),
      every(1_000, () => this.#commit(outbox)),
      every(2_000, () => this.#forward()),
      every(2_000, () => this.#cancel()),
    ]);
    // Its checks commit the transactions whose outcome is unknown.
    await it.waitFor(isEnding, Number.POSITIVE_INFINITY);
    await outbox.stop();
  }

  #newJob(isPrepared = false): JobRequest {
    const { it, topic, oracle, isAdmitting } = this.#parts;
    const drawn = drawJob(it.random, this.#jobs++, trueTimeMs(it.process.scheduler));
    const keyed = { ...drawn, key: drawn.key === undefined ? undefined : Buffer.from(drawn.key) };
    const mayBeReleased = isReleasedForm(topic, { ...keyed, priority: drawn.priority || undefined });
    const request = mayBeReleased && !isAdmitting() ? { ...drawn, priority: 1 } : drawn;
    const hasNameKey = isNameKey(topic, keyed);
    oracle.requested({
      request,
      isPrepared,
      isNameKey: hasNameKey,
      replaces: request.replace ?? (isPrepared && hasNameKey),
    });
    return request;
  }

  get #topic() {
    return this.#parts.it.sdk.topic(this.#parts.topic.name, utf8);
  }

  async #enqueue(): Promise<void> {
    const { it, oracle } = this.#parts;
    const request = this.#newJob();
    const { at } = request;
    const answer = await this.#topic.enqueue(Number.isInteger(at) ? { ...request, at: new Date(at!) } : request);
    oracle.answered(request, answer);
    it.count(answer.isNew ? 'job with options enqueued' : 'job with options refused');
  }

  async #enqueueList(): Promise<void> {
    const { it, oracle } = this.#parts;
    const requests = Array.from({ length: 1 + it.random.below(LIST_MAX) }, () => this.#newJob());
    const answers = await this.#topic.enqueue(requests);
    for (const [at, request] of requests.entries()) oracle.answered(request, answers[at]!);
  }

  async #commit(outbox: Outbox): Promise<void> {
    const { it, topic, oracle } = this.#parts;
    const requests = Array.from({ length: 1 + it.random.below(3) }, () => this.#newJob(true));
    const prepared = await outbox.prepare(requests.map((request) => ({ ...request, topic: topic.name })));
    await prepared.commit();
    for (const request of requests) oracle.committed(request);
  }

  /** A worker of version 0.5.0 passes the header of its job on to the records that it appends. */
  async #forward(): Promise<void> {
    const { it, oracle, someHeaders } = this.#parts;
    const request = { value: drawValue(it.random, this.#jobs++), key: 'forwarded' };
    oracle.requested({ request, isPrepared: false, isNameKey: false, replaces: false });
    await this.#topic.append({ ...request, headers: someHeaders() });
  }

  async #cancel(): Promise<void> {
    const { it, topic, queues, oracle } = this.#parts;
    const named = oracle.unfinished.filter(({ job }) => job.request.name !== undefined);
    if (named.length === 0) return;
    const { request } = it.random.pick(named).job;
    const queue = it.random.pick(queues);
    oracle.canceling(queue, request);
    const { name, key } = request;
    await it.sdk.admin.dropJobs(topic.name, queue, { name: name!, ...(key !== undefined && { key }) });
  }
}
