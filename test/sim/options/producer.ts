/** Sends jobs through single calls, lists and an outbox, and cancels some. */
import type { Outbox } from '../../../src/client/outbox/outbox.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { RecordHeader } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { type MarkedRecord, markedRecordOf } from '../names/marked-record.ts';
import { none } from '../queues/settling.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import { drawJob, drawMarkedJob, drawValue } from './draws.ts';
import type { OptionsOracle } from './oracle.ts';
import { isPending, type JobRequest } from './story.ts';

export interface ProducerParts {
  readonly it: SimClient;
  readonly topic: { readonly name: string };
  readonly queues: readonly string[];
  readonly oracle: OptionsOracle;
  /** The first so many jobs are marked records, as in old data. */
  readonly markedJobs: number;
  /** Whether an operator is trying to add a partition, which taken names prevent. */
  isGrowing(): boolean;
  isEnding(): boolean;
  /** The headers of a committed job. */
  someHeaders(): readonly RecordHeader[];
}

/** Bounds the cost of a run whose recovery is slow. */
const JOBS_MAX = 160;
const LIST_MAX = 6;
const BURST_CALLS = 4;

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
      every(400, () => this.#sendOne()),
      every(400, () => this.#sendOne()),
      // The client merges these calls.
      every(1_600, () => Promise.all(Array.from({ length: BURST_CALLS }, () => this.#sendOne().catch(none)))),
      every(1_000, () => this.#enqueueList()),
      every(1_000, () => this.#reuseName()),
      every(1_000, () => this.#commit(outbox)),
      every(2_000, () => this.#forward()),
      every(2_000, () => this.#cancel()),
    ]);
    // Its checks commit the transactions whose outcome is unknown.
    await it.waitFor(isEnding, Number.POSITIVE_INFINITY);
    await outbox.stop();
  }

  /** Sends jobs with these options in one list. Each value gets a number, which makes it unique. */
  async send(jobs: readonly JobRequest[]): Promise<void> {
    const numbered = (job: JobRequest): JobRequest => ({ ...job, value: `${job.value} ${this.#jobs++}` });
    await this.#sendList(jobs.map((job) => this.#announced(numbered(job)))).catch(none);
  }

  get #isMarking(): boolean {
    return this.#jobs < this.#parts.markedJobs;
  }

  #newMarkedJob(isPrepared: boolean): { readonly request: JobRequest; readonly record: MarkedRecord } {
    const { it, oracle } = this.#parts;
    const nowMs = trueTimeMs(it.process.scheduler);
    const request = drawMarkedJob(it.random, this.#jobs++, nowMs);
    const isNamed = request.name !== undefined;
    oracle.requested({ request, isPrepared, isNameKey: isNamed, replaces: isNamed });
    return { request, record: markedRecordOf(request, nowMs) };
  }

  #newJob(isPrepared = false): JobRequest {
    const { it, isGrowing } = this.#parts;
    const drawn = drawJob(it.random, this.#jobs++, trueTimeMs(it.process.scheduler));
    const { name: _, keepNameMs: __, replace: ___, ...unnamed } = drawn;
    if (!isGrowing()) return this.#announced(drawn, isPrepared);
    // One short-lived name races with the operator.
    return this.#announced(it.random.chance(0.1) ? { value: drawn.value, name: 'racer' } : unnamed, isPrepared);
  }

  #announced(request: JobRequest, isPrepared = false): JobRequest {
    this.#parts.oracle.requested({ request, isPrepared, isNameKey: false, replaces: request.replace === true });
    return request;
  }

  get #topic() {
    return this.#parts.it.sdk.topic(this.#parts.topic.name, utf8);
  }

  async #sendOne(): Promise<void> {
    if (this.#isMarking) await this.#topic.append(this.#newMarkedJob(false).record);
    else await this.#enqueue(this.#newJob());
  }

  async #enqueue(request: JobRequest): Promise<void> {
    const { it, oracle } = this.#parts;
    const { at } = request;
    const answer = await this.#topic.enqueue(Number.isInteger(at) ? { ...request, at: new Date(at!) } : request);
    oracle.answered(request, answer);
    it.count(answer.isNew ? 'job with options enqueued' : 'job with options refused');
  }

  /** Asks for the name of a job that has ended. */
  async #reuseName(): Promise<void> {
    const { it, oracle, isGrowing } = this.#parts;
    const ended = oracle.jobs.filter((job) => job.request.name !== undefined && !isPending(job));
    if (ended.length === 0 || this.#isMarking || isGrowing()) return;
    const { name, key } = it.random.pick(ended).request;
    const drawn = drawJob(it.random, this.#jobs++, trueTimeMs(it.process.scheduler));
    await this.#enqueue(this.#announced({ ...drawn, name, key }));
  }

  async #enqueueList(): Promise<void> {
    if (this.#isMarking) return;
    await this.#sendList(Array.from({ length: 1 + this.#parts.it.random.below(LIST_MAX) }, () => this.#newJob()));
  }

  async #sendList(requests: readonly JobRequest[]): Promise<void> {
    const answers = await this.#topic.enqueue(requests);
    for (const [at, request] of requests.entries()) this.#parts.oracle.answered(request, answers[at]!);
  }

  async #commit(outbox: Outbox): Promise<void> {
    const { it, topic, oracle } = this.#parts;
    const jobs = Array.from({ length: 1 + it.random.below(3) }, () => {
      if (this.#isMarking) return this.#newMarkedJob(true);
      const request = this.#newJob(true);
      return { request, record: request };
    });
    const prepared = await outbox.prepare(jobs.map(({ record }) => ({ ...record, topic: topic.name })));
    await prepared.commit();
    for (const { request } of jobs) oracle.committed(request);
  }

  /** A subscriber passes the headers of a job on to the records that it appends. */
  async #forward(): Promise<void> {
    const { it, someHeaders } = this.#parts;
    const request = this.#announced({ value: drawValue(it.random, this.#jobs++), key: 'forwarded' });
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
