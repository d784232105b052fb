/**
 * Jobs die, lose their records to a trim or to erasing, and are redriven while their dead letters expire. They then
 * wait for seconds, and finally fan out into jobs that get their headers.
 *
 * - A job whose redrive was acknowledged finishes, under its first id and with its headers.
 * - So does a job that never died, although its stream is idle.
 * - Each job of the fan-out has an id of its own.
 */
import type { Job } from '../../../src/client/queue/job.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { listOf, moveLeaders, none, settleDelayed, untilOver } from './settling.ts';

const [TOPIC, LETTERS, FAN_OUT] = ['claims', 'claims.dead', 'payouts'];
const QUEUE = 'pay';
const SETTINGS = { name: QUEUE, holdMs: SESSION_MS, maxDeliveries: 10_000, backoffMs: [10] };
/** Long enough for retention and erasing to overtake a job. */
const WAIT_MS = 4_000;
const STREAM_IDLE_MS = 1_000;

export const REDRIVES: Workload = {
  name: 'redrives',
  chance: 0.04,
  options: () => ({ eraseMs: 400, compactionPeriods: { lookMs: 100, retryMs: 200, reportMs: 200 } }),
  create: (context) => ({ run: (it) => new Claims(it, context).run() }),
};

class Claims {
  readonly #it: SimClient;
  readonly #context: WorkloadContext;
  /** The values of the jobs that their handler rejects, that have to finish, and that have finished. */
  readonly #faulty = new Set<string>();
  readonly #owed = new Set<string>();
  readonly #finished = new Set<string>();
  /** The value and position of the job that each id was seen with. */
  readonly #jobs = new Map<string, { readonly value: string; readonly position: string }>();
  #isApproved = false;

  constructor(it: SimClient, context: WorkloadContext) {
    this.#it = it;
    this.#context = context;
  }

  async run(): Promise<void> {
    const it = this.#it;
    const { random, sdk } = it;
    const { admin } = sdk;
    const streams = random.chance(0.5);
    const idle = streams && { streams, retention: { streamIdleMs: STREAM_IDLE_MS } };
    await retry(it, [], () => admin.ensureTopic({ name: TOPIC, ...idle }));
    await retry(it, [], () => admin.ensureTopic({ name: FAN_OUT }));
    await retry(it, [], () => admin.ensureQueue({ topic: TOPIC, ...SETTINGS }));
    await retry(it, [], () => admin.ensureQueue({ topic: FAN_OUT, ...SETTINGS, deadLetters: false }));
    const workers = [
      sdk
        .topic(TOPIC, utf8)
        .queue(QUEUE)
        .work((job) => this.#handle(job)),
      sdk
        .topic(FAN_OUT, utf8)
        .queue(QUEUE)
        .work((job) => this.#checkId(job)),
    ];
    const dead = await this.#letJobsDie();
    await this.#append('sound', this.#owed);
    const remove = async (): Promise<void> => {
      await it.sleep(random.below(1_000));
      for (const { value, offset } of dead) {
        const removal = streams ? sdk.topic(TOPIC).stream(value).delete() : this.#trimThrough(offset);
        await removal.catch(none);
      }
    };
    await Promise.all([remove(), this.#expireLetters(), ...dead.map((job) => this.#redrive(job))]);
    await it.sleep(WAIT_MS);
    this.#isApproved = true;
    await untilOver(it);
    await this.#untilFinished();
    if (streams) await this.#outlastIdleScan();
    await Promise.all(workers.map((worker) => worker.drain().catch(none)));
  }

  /** A leader looks for idle streams only once a minute, but a new one does so at once. */
  async #outlastIdleScan(): Promise<void> {
    const it = this.#it;
    this.#isApproved = false;
    await this.#append('patient', this.#owed);
    await it.sleep(STREAM_IDLE_MS);
    await moveLeaders(it, this.#context.view(), TOPIC);
    await it.sleep(WAIT_MS);
    this.#isApproved = true;
    await this.#untilFinished();
  }

  #untilFinished(): Promise<void> {
    return settleDelayed(this.#it, () => {
      const left = [...this.#owed].find((value) => !this.#finished.has(value));
      return left && `job "${left}" has not finished`;
    });
  }

  #trimThrough(offset: number): Promise<unknown> {
    return this.#it.sdk.admin.run('trim', { topic: TOPIC, partition: 0, before: offset + 1 });
  }

  async #append(value: string, acknowledged: Set<string>): Promise<void> {
    const record = { key: value, value, headers: { tenant: value } };
    await this.#it.sdk
      .topic(TOPIC, utf8)
      .append(record)
      .then(() => acknowledged.add(value), none);
  }

  async #letJobsDie(): Promise<readonly DeadJob[]> {
    const it = this.#it;
    const appended = new Set<string>();
    for (let left = 2 + it.random.below(5); left > 0; left -= 1) this.#faulty.add(`claim ${left}`);
    await Promise.all([...this.#faulty].map((value) => this.#append(value, appended)));
    for (; ; await it.sleep(100)) {
      const listed = await listOf(it.sdk.admin.listJobs(TOPIC, QUEUE, { state: 'dead' })).catch(none);
      const dead = listed?.filter(({ deadSinceMs }) => deadSinceMs !== undefined);
      if (dead === undefined || dead.length < appended.size) continue;
      return dead.map(({ job: id, offset }) => ({ id, offset, value: this.#jobs.get(id)!.value }));
    }
  }

  async #expireLetters(): Promise<void> {
    const it = this.#it;
    const { random, sdk } = it;
    if (random.chance(0.3)) await sdk.admin.setQueue(TOPIC, QUEUE, { deadLetters: 'claims.lost' }).catch(none);
    await sdk.admin.setRetention(LETTERS, { maxAgeMs: 1_000 }).catch(none);
  }

  async #redrive({ id, value }: DeadJob): Promise<void> {
    const it = this.#it;
    await it.sleep(it.random.below(3_000));
    this.#faulty.delete(value);
    it.countOperation();
    if ((await it.sdk.admin.redriveQueue(TOPIC, QUEUE, { job: id }).catch(none)) !== 1) return;
    this.#owed.add(value);
    it.count('job redriven while its letter expires');
  }

  async #handle(job: Job<string, string>): Promise<void> {
    const { value, headers } = job;
    this.#checkId(job);
    if (this.#faulty.has(value)) return await job.reject('a bug');
    if (!this.#isApproved) return await job.postpone({ afterMs: 500 });
    await this.#it.sdk.topic(FAN_OUT, utf8).appendBatch([1, 2].map(() => ({ value, headers })));
    this.#finished.add(value);
  }

  #checkId({ id, topic, offset, value, headers }: Job<string, string>): void {
    const position = `${topic}/${offset}`;
    const other = [...this.#jobs].find(([otherId, job]) => (otherId === id) !== (job.position === position));
    const tenant = headers.find(({ key }) => key === 'tenant')?.value ?? [];
    const { fail } = this.#context;
    if (other !== undefined)
      fail(new Violation(`${position} has the id ${id}, and ${other[1].position} had ${other[0]}`));
    if (Buffer.from(tenant).toString() !== value) fail(new Violation(`${position} has lost its header`));
    this.#jobs.set(id, { value, position });
  }
}

interface DeadJob {
  readonly id: string;
  readonly offset: number;
  readonly value: string;
}
