/**
 * Topics whose jobs have failed are deleted with their steps and dead letters. The three topics must vanish together,
 * and the stored attempts must follow. One topic outlives the first purge, which must spare its attempts.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { ATTEMPTS_TOPIC, topicIdIn } from '../../../src/features/queues/attempts/records.ts';
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { followCommitted, type LoggedRecord } from '../invariants/logged-records.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { none, settle, untilOver } from './settling.ts';

const QUEUE = 'send';
const LAST = 'flyers';
const TOPICS_MAX = 4;
/** Longer than the interval between two scans of the purge. */
const SCANNED_MS = 11_000;

export const DROPPED_TOPICS: Workload = {
  name: 'dropped-topics',
  chance: 0.04,
  // The run waits for three scans of the purge.
  settleMs: 80_000,
  create(context) {
    const oracle = new DeletionOracle(context);
    return { invariants: [oracle.invariant], run: (it) => deleteTopics(it, oracle) };
  },
};

async function deleteTopics(it: SimClient, oracle: DeletionOracle): Promise<void> {
  const { sdk, world } = it;
  const remove = async (name: string): Promise<void> => {
    oracle.deleting(name);
    await retry(it, ['TOPIC_NOT_FOUND'], () => sdk.admin.deleteTopic(name, { withRelated: true }));
    oracle.deleted();
  };
  await failJob(it, LAST);
  // A request that has timed out may still take effect, so no name is used twice.
  for (let count = 0; count === 0 || (count < TOPICS_MAX && !world.isHealed); count += 1) {
    await failJob(it, `${LAST}${count}`);
    await remove(`${LAST}${count}`);
  }
  await untilOver(it);
  await failJob(it, LAST);
  await settle(it, () => oracle.unpurged());
  // The last deletion finds the purge idle, with no new record to scan.
  await it.sleep(SCANNED_MS);
  await remove(LAST);
  await settle(it, () => oracle.unpurged());
  world.done['attempts purged'] = oracle.purged;
}

/** Creates a topic with a queue, and gives its job some time to fail. */
async function failJob(it: SimClient, name: string): Promise<void> {
  const { admin } = it.sdk;
  const topic = it.sdk.topic(name, utf8);
  const settings = { steps: true, holdMs: SESSION_MS, maxDeliveries: 1 };
  await retry(it, [], () => admin.ensureTopic({ name }));
  await retry(it, [], () => admin.ensureQueue({ topic: name, name: QUEUE, ...settings }));
  await retry(it, [], () => topic.append({ value: 'flyer' }));
  let hasFailed = false;
  const worker = topic.queue(QUEUE).work(() => {
    hasFailed = true;
    throw new Error('no such address');
  });
  await it.waitFor(() => hasFailed, 2 * SESSION_MS);
  await worker.drain().catch(none);
}

class DeletionOracle {
  readonly invariant: Invariant;
  purged = 0;
  readonly #context: WorkloadContext;
  /** The ids of the topics that the current call deletes. */
  #doomed: readonly number[] = [];
  readonly #deleted = new Set<number>();
  /** The streams of attempts that are not deleted. */
  readonly #streams = new Set<string>();

  constructor(context: WorkloadContext) {
    const { logged, view } = context;
    this.#context = context;
    const isWanted = (group: number): boolean =>
      view().catalog.topic(ATTEMPTS_TOPIC.name)?.partitions[0]?.groupId === group;
    this.invariant = {
      committed: followCommitted(logged, isWanted, (_, record) => this.#stored(record)),
      applied: ({ id }) => {
        if (id !== CATALOG_GROUP || this.#doomed.length === 0) return;
        const left = this.#left();
        if (left.length > 0 && left.length < this.#doomed.length) this.#fail(`a deletion has left only ${left}`);
      },
    };
  }

  deleting(name: string): void {
    const { catalog } = this.#context.view();
    this.#doomed = [name, `${name}.steps`, `${name}.dead`].map((each) => catalog.topic(each)!.id);
  }

  deleted(): void {
    const left = this.#left();
    if (left.length > 0) this.#fail(`an acknowledged deletion has left ${left}`);
    for (const id of this.#doomed) this.#deleted.add(id);
    this.#doomed = [];
  }

  /** Names a stream that still has attempts of a deleted topic. */
  unpurged(): string | undefined {
    const stream = [...this.#streams].find((each) => this.#deleted.has(topicIdIn(each)));
    return stream && `the attempts in ${stream} have outlived their topic`;
  }

  #fail(problem: string): void {
    this.#context.fail(new Violation(problem));
  }

  #left(): readonly string[] {
    const { catalog } = this.#context.view();
    return this.#doomed.flatMap((id) => catalog.topicById(id)?.name ?? []);
  }

  #stored({ key = '', mark }: LoggedRecord): void {
    if (mark === MARKS.none) this.#streams.add(key);
    if (mark !== MARKS.delete) return;
    const owner = this.#context.view().catalog.topicById(topicIdIn(key));
    if (owner !== undefined) this.#fail(`the attempts in ${key} were purged, although ${owner.name} exists`);
    if (this.#streams.delete(key)) this.purged += 1;
  }
}
