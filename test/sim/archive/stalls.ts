/**
 * The oracle of stalls. The store of a healthy cluster gets one lasting fault, and a new topic gives the nodes work.
 * Whatever the fault stops must appear in the overview with its cause, and no report may outlast the fault.
 */
import { parseClaimName } from '../../../src/base/archive-claims.ts';
import { type Store, StoreError, StoreFullError } from '../../../src/base/store.ts';
import { parseName } from '../../../storage/archive/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { none, settle } from '../queues/settling.ts';
import type { SimCluster } from '../world/cluster.ts';

type Call = 'create' | 'read' | 'remove';

interface LastingFault {
  readonly title: string;
  /** The step of the new topic before which the fault begins. */
  readonly before: 'upload' | 'eviction' | 'trim';
  /** Returns the error of a call that the fault affects. */
  errorOf(call: Call, name: string): StoreError | undefined;
  /** What the overview must say. Absent: the fault stops nothing, so the trimmed object must be deleted. */
  readonly report?: { readonly kind: string; readonly work: 'uploads' | 'evictions' | 'deletions' };
}

const TOPIC = 'stalled';
const PROGRESS_MS = 40_000;
const UNAVAILABLE = new StoreError('unavailable', 'the store is unavailable');
const REFUSED = new StoreError('refused', 'the store refuses the request');
const FULL = new StoreFullError('refused', 'the store is full');
const hasRecords = (name: string): boolean => parseName(name) !== undefined;
/** No stored claim has the count 0. */
const isStoredClaim = (name: string): boolean => (parseClaimName(name)?.count ?? 0) > 0;

const FAULTS: readonly LastingFault[] = [
  {
    title: 'an outage',
    before: 'eviction',
    errorOf: () => UNAVAILABLE,
    report: { kind: 'archive-unavailable', work: 'evictions' },
  },
  {
    title: 'a lack of room for objects',
    before: 'upload',
    errorOf: (call, name) => (call === 'create' && hasRecords(name) ? FULL : undefined),
    report: { kind: 'archive-store-full', work: 'uploads' },
  },
  {
    title: 'a lack of room for claims',
    before: 'trim',
    errorOf: (call) => (call === 'create' ? FULL : undefined),
    report: { kind: 'archive-store-full', work: 'deletions' },
  },
  {
    title: 'a lock on objects',
    before: 'trim',
    errorOf: (call, name) => (call === 'remove' && hasRecords(name) ? REFUSED : undefined),
    report: { kind: 'archive-undeletable', work: 'deletions' },
  },
  {
    title: 'a lock on claims',
    before: 'trim',
    errorOf: (call, name) => (call === 'remove' && isStoredClaim(name) ? REFUSED : undefined),
  },
];

export class StallOracle {
  readonly #withinMs: number;
  #fault: LastingFault | undefined;
  /** Whether an object was deleted during the fault. */
  #hasDeleted = false;

  /** The nodes must have their store already. */
  constructor(cluster: SimCluster, deleteAfterMs: number) {
    this.#withinMs = PROGRESS_MS + 3 * deleteAfterMs;
    const { archiveOf } = cluster;
    cluster.archiveOf = (process) => {
      const archive = archiveOf(process)!;
      return { ...archive, open: (clusterId) => this.#withFault(archive.open(clusterId)) };
    };
  }

  /** Runs after all other archived topics were deleted. */
  async check(it: SimClient): Promise<void> {
    const { admin } = it.sdk;
    const fault = it.random.pick(FAULTS);
    await this.#giveWork(it, fault);
    const { title, report } = fault;
    const problems = async () =>
      (await admin.overview().catch(none))?.problems.filter(({ kind }) => kind.startsWith('archive-'));
    const silence = async (): Promise<string | undefined> => {
      if (report === undefined) return this.#hasDeleted ? undefined : `${title} has stopped the deletions`;
      const found = (await problems())?.find(({ kind, text }) => kind === report.kind && text.includes(report.work));
      return found ? undefined : `${title} has stopped the ${report.work}, and the overview omits that`;
    };
    await settle(it, silence, this.#withinMs);
    this.#fault = undefined;
    const falseReport = async (): Promise<string | undefined> => {
      const listed = await problems();
      return listed === undefined ? 'the overview fails' : listed[0] && `${title} has ended, but: ${listed[0].text}`;
    };
    await settle(it, falseReport, this.#withinMs);
    await retry(it, ['TOPIC_NOT_FOUND'], () => admin.deleteTopic(TOPIC));
    it.count('archive stall');
  }

  /** Leads a new topic up to the step that the fault meets. */
  async #giveWork(it: SimClient, fault: LastingFault): Promise<void> {
    const { admin } = it.sdk;
    await retry(it, ['TOPIC_EXISTS'], () => admin.createTopic({ name: TOPIC, partitions: 1, archive: {} }));
    if (fault.before === 'upload') this.#fault = fault;
    await retry(it, [], () => it.sdk.topic(TOPIC).append({ value: Buffer.from(fault.title) }));
    await retry(it, [], () => admin.snapshot(TOPIC, 0));
    if (fault.before === 'upload') return;
    let end = 0;
    const backlog = async (): Promise<string | undefined> => {
      end = (await admin.describeTopic(TOPIC).catch(none))?.partitions[0]?.archived?.nextOffset ?? 0;
      return end > 0 ? undefined : `${TOPIC} is not uploaded`;
    };
    await settle(it, backlog, this.#withinMs);
    this.#fault = fault;
    await retry(it, [], () =>
      fault.before === 'trim' ? admin.trim(TOPIC, end, 0) : admin.setArchive(TOPIC, { localMs: 1 }),
    );
  }

  #withFault(store: Store): Store {
    const unlessFaulty = <T>(call: Call, name: string, send: () => Promise<T>): Promise<T> => {
      const error = this.#fault?.errorOf(call, name);
      if (error !== undefined) return Promise.reject(error);
      this.#hasDeleted ||= this.#fault !== undefined && call === 'remove' && hasRecords(name);
      return send();
    };
    return {
      ...store,
      create: (name) => unlessFaulty('create', name, () => store.create(name)),
      read: (name, position, bytes) => unlessFaulty('read', name, () => store.read(name, position, bytes)),
      remove: (name) => unlessFaulty('remove', name, () => store.remove(name)),
    };
  }
}
