/**
 * Orders the transactions of one home against two changes of a topic: a demotion, and the switch to streams.
 *
 * Invariant: once drain() has returned, the home has nothing left that the change must wait for, and no leader of the
 * home admits more of it. The change is committed in the catalog before drain() is called, and:
 *
 *   1. A leader checks its catalog in the synchronous step that proposes a batch or a commit.
 *   2. drain() catches up with the catalog, and waits for the proposals that were checked earlier.
 *   3. It then confirms its leadership. Every later leader catches up with the catalog before its first check.
 *
 * A crash of the caller leaves the topic demoted or draining, and a repeated call drains again.
 */
import { Background } from '../../base/background.ts';
import { sleep } from '../../base/sleep.ts';
import { expectCurrentCatalog } from '../../broker/catalog-sync.ts';
import type { Context } from '../../broker/feature.ts';
import { acceptsStaging, type CatalogTopic, mirrorOf } from '../../machines/index.ts';
import { LogError } from '../../protocol/index.ts';
import type { Home } from './home.ts';
import type { Command, Content, Part, Session } from './machine/index.ts';
import { expectNoStreams } from './targets.ts';

/** A demotion waits for the commits that read or write the topic. Streams wait for all batches that it may get. */
export type DrainPurpose = 'demotion' | 'streams';

const DRAIN_MS = 3_000;
const POLL_MS = 20;

export class TargetGate {
  readonly #context: Context;
  readonly #home: Home;
  /** The catalog changes in flight, by topic id. */
  readonly #flagging = new Map<number, Promise<unknown>>();
  /** The last waiting request of each transactional id. The batches of a producer must keep their order. */
  readonly #waiting = new Map<string, Promise<unknown>>();
  readonly #aborting: Background;
  /** The last version of the catalog in which no open transaction had a copy as its target. */
  #cleanVersion: number | undefined;
  #hasCaughtUp = false;

  constructor(context: Context, home: Home) {
    this.#context = context;
    this.#home = home;
    this.#aborting = new Background(context.env.logger, 'aborting a transaction on a copy failed; retrying');
  }

  /** @param serve Must propose the batches of the request before it first waits. */
  pass<T>(request: Command, serve: () => Promise<T>): Promise<T> {
    const id = request.kind === 'stage' ? request.id : undefined;
    const earlier = id === undefined ? undefined : this.#waiting.get(id);
    if (earlier === undefined && this.#admits(request)) return serve();
    const enter = async (): Promise<{ readonly answer: Promise<T> }> => {
      while (!this.#admits(request)) await this.#prepare(request);
      return { answer: serve() };
    };
    const entered = (earlier?.then(enter, enter) ?? enter()).finally(() => {
      if (id !== undefined && this.#waiting.get(id) === entered) this.#waiting.delete(id);
    });
    if (id !== undefined) this.#waiting.set(id, entered);
    return entered.then(({ answer }) => answer);
  }

  /** Aborts the open transactions whose target has become a copy. After a failback, they would repeat old work. */
  tick(): void {
    const { catalog } = this.#context.host;
    if (catalog.version === this.#cleanVersion) return;
    const isToCopy = ({ target }: Part): boolean => mirrorOf(catalog.topicOfGroup(target) ?? {}) !== undefined;
    const stranded = (): readonly Session[] => [...this.#home.machine.open].filter(({ parts }) => parts.some(isToCopy));
    if (stranded().length === 0) {
      this.#cleanVersion = catalog.version;
      return;
    }
    this.#aborting.run(async () => {
      // This node may not have heard of a promotion yet.
      await expectCurrentCatalog(this.#context);
      await Promise.all(
        stranded().map(({ id, opened }) => this.#home.propose({ kind: 'expire', id, opened, wasOpen: true })),
      );
    });
  }

  #admits(request: Command): boolean {
    const isChecked = request.kind === 'end' ? request.isCommit : request.kind === 'stage' || request.kind === 'whole';
    if (!isChecked) return true;
    const { catalog } = this.#context.host;
    const isReady = (target: number): boolean => {
      const topic = catalog.topicOfGroup(target);
      return topic === undefined ? catalog.isDeleted(target) : acceptsStaging(topic);
    };
    return this.#hasCaughtUp && targetsOf(request).every(isReady);
  }

  /** Catches up with the catalog, and flags the targets. @throws LogError INVALID for a topic with streams. */
  async #prepare(request: Command): Promise<void> {
    await expectCurrentCatalog(this.#context);
    this.#hasCaughtUp = true;
    const { catalog } = this.#context.host;
    const flagged = targetsOf(request).map(async (target) => {
      if (!catalog.hasAssigned(target)) throw new LogError('NOT_YET', 'The catalog on this node lags behind.');
      const topic = catalog.topicOfGroup(target);
      if (topic !== undefined && !acceptsStaging(topic)) await this.#flag(topic);
    });
    await Promise.all(flagged);
  }

  /** @returns whether the transactions of the topic have ended in time. */
  async drain(topicId: number, purpose: DrainPurpose): Promise<boolean> {
    const { env, host } = this.#context;
    const { machine } = this.#home;
    await expectCurrentCatalog(this.#context);
    await this.#home.confirm();
    const writes = ({ parts }: Content): boolean =>
      parts.some(({ target }) => host.catalog.topicOfGroup(target)?.id === topicId);
    const reads = ({ claim }: Content): boolean => claim.rows.some((row) => row.topicId === topicId);
    const isBusy = (): boolean =>
      purpose === 'streams'
        ? [...machine.open, ...machine.commits.values()].some(writes)
        : [...machine.commits.values()].some((commit) => writes(commit) || reads(commit));
    for (let waitedMs = 0; isBusy(); waitedMs += POLL_MS) {
      if (waitedMs >= DRAIN_MS) return false;
      await sleep(env.timers, POLL_MS);
      if (this.#home.isEnded) throw new LogError('NOT_LEADER');
    }
    return true;
  }

  #flag(topic: CatalogTopic): Promise<unknown> {
    expectNoStreams(topic);
    const { id: topicId } = topic;
    const flagging =
      this.#flagging.get(topicId) ??
      this.#context.topics.change({ kind: 'flag-target', topicId }).finally(() => this.#flagging.delete(topicId));
    this.#flagging.set(topicId, flagging);
    return flagging;
  }
}

function targetsOf(request: Command): readonly number[] {
  if (request.kind === 'stage') return [request.target];
  return request.kind === 'whole' ? request.parts.map(({ target }) => target) : [];
}
