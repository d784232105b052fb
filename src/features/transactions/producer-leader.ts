/**
 * How the leader of a home serves Kafka's producers. The log decides every request (machine/producers.ts). The leader
 * only delays requests, refuses them, and ends overdue transactions.
 */
import { Background } from '../../base/background.ts';
import { sleep } from '../../base/sleep.ts';
import { orAfter } from '../../base/waits.ts';
import { expectCurrentCatalog } from '../../broker/catalog-sync.ts';
import type { Context } from '../../broker/feature.ts';
import { mirrorOf } from '../../machines/index.ts';
import { COMMIT_WAIT_MS, type Commits } from './commits.ts';
import type { Home } from './home.ts';
import { awaitsRoom } from './limits.ts';
import {
  type Command,
  floorKeyOf,
  isKafkaCommit,
  isSame,
  type Producer,
  type ProducerOutcome,
  type ProducerRequest,
  topicIdIn,
} from './machine/index.ts';
import { OpenTransactions } from './open-transactions.ts';
import type { Predictions } from './predictions.ts';
import { forgettable, refusalByLimits } from './producer-limits.ts';
import type { TargetGate } from './target-gate.ts';
import { awaitsTopic } from './targets.ts';

export interface ProducerAnswer extends Omit<ProducerOutcome, 'part' | 'isRepeat'> {
  /** The predicted offset of a staged batch. */
  readonly offset?: number;
}

export interface ProducerLeaderParts {
  readonly context: Context;
  readonly home: Home;
  readonly commits: Commits;
  readonly gate: TargetGate;
  readonly predictions: Predictions;
}

type RequestOf<Kind> = Extract<ProducerRequest, { readonly kind: Kind }>;

const POLL_MS = 10;
const BUSY: ProducerAnswer = { refusal: 'busy' };

export class ProducerLeader {
  readonly #parts: ProducerLeaderParts;
  readonly #open: OpenTransactions;
  readonly #expiring: Background;
  readonly #stranding: Background;
  /** The last version of the catalog in which no open transaction had a copy as its target. */
  #cleanVersion: number | undefined;

  constructor(parts: ProducerLeaderParts) {
    const { context, home } = parts;
    this.#parts = parts;
    this.#open = new OpenTransactions(context, home);
    this.#expiring = new Background(context.env.logger, 'expiring a transaction or its id failed; retrying');
    this.#stranding = new Background(context.env.logger, 'aborting a transaction on a copy failed; retrying');
  }

  tick(): void {
    const { context, home } = this.#parts;
    const due = [...this.#open.tick(), ...forgettable(home, context.removalClock)];
    if (due.length > 0) this.#expiring.run(() => this.#proposeAll(due));
    if (this.#cleanVersion === context.host.catalog.version) return;
    if (this.#stranded().length === 0) this.#cleanVersion = context.host.catalog.version;
    // This node may not have heard of a promotion yet.
    else this.#stranding.run(() => expectCurrentCatalog(context).then(() => this.#proposeAll(this.#stranded())));
  }

  /** Aborts the open transactions whose target has become a copy. After a failback, they would repeat old work. */
  #stranded(): readonly Command[] {
    const { context, home } = this.#parts;
    const isCopy = (target: number): boolean => mirrorOf(context.host.catalog.topicOfGroup(target) ?? {}) !== undefined;
    return [...home.machine.producers.open]
      .filter(({ parts }) => parts.some(({ target }) => isCopy(target)))
      .map(({ id, opened }) => ({ kind: 'expire', id, opened }));
  }

  async #proposeAll(commands: readonly Command[]): Promise<void> {
    await Promise.all(commands.map((command) => this.#parts.home.propose(command)));
  }

  answer(request: ProducerRequest, batches: readonly Uint8Array[]): Promise<ProducerAnswer> {
    const { gate } = this.#parts;
    if (request.kind === 'stage') return gate.pass({ parts: [request] }, () => this.#stage(request, batches));
    if (request.kind === 'end' && request.isCommit) return gate.pass({ parts: [] }, () => this.#serve(request));
    return this.#serve(request);
  }

  async #stage(request: RequestOf<'stage'>, batches: readonly Uint8Array[]): Promise<ProducerAnswer> {
    const { home, predictions } = this.#parts;
    const refusal = this.#mayBeRecreated(request) ? 'refused' : refusalByLimits(home, request);
    if (refusal !== undefined) return { refusal };
    const { part, isRepeat: _, ...outcome } = await home.propose(request, batches);
    // The tail is read only now, because this batch may have opened the transaction.
    const tail = part && (await this.#open.tailOf(request, request.target));
    return part === undefined || tail === undefined ? outcome : { offset: predictions.predict(part, tail) };
  }

  /**
   * Clients know topics by name. In a recreated topic, a batch or an offset of an earlier transaction would look like a
   * new one. The catalog must have the topics of the request, and so knows of the deletion of their predecessors.
   */
  #mayBeRecreated(request: RequestOf<'stage' | 'claim'>): boolean {
    const { catalog } = this.#parts.context.host;
    const producer = this.#parts.home.machine.producers.all.get(request.id);
    if (producer === undefined || !isSame(producer, request)) return false;
    if (producer.isFirst && producer.phase === 'open') return false;
    const { lastParts, floors } = producer;
    if (request.kind === 'stage')
      return !lastParts.has(request.target) && [...lastParts.keys()].some((earlier) => catalog.isDeleted(earlier));
    if (request.claim.rows.every((row) => floors.has(floorKeyOf(request.claim, row)))) return false;
    return [...floors.keys()].some((key) => catalog.topicById(topicIdIn(key)) === undefined);
  }

  async #serve(request: Exclude<ProducerRequest, { kind: 'stage' }>): Promise<ProducerAnswer> {
    const { context, home, commits } = this.#parts;
    const { clock, timers } = context.env;
    if (request.kind === 'claim' && request.claim.rows.some(({ topicId }) => !context.host.catalog.topicById(topicId)))
      await expectCurrentCatalog(context);
    const waitEndMs = clock.monotonicMs() + COMMIT_WAIT_MS;
    while (this.#isEarly(request)) {
      if (clock.monotonicMs() >= waitEndMs) return BUSY;
      await sleep(timers, POLL_MS);
    }
    const refusal =
      request.kind === 'claim' && this.#mayBeRecreated(request) ? 'refused' : refusalByLimits(home, request);
    if (refusal !== undefined) return { refusal };
    const producer = this.#open.of(request);
    if (producer !== undefined && request.kind === 'open') {
      const { opened } = producer;
      // A deposed leader may take a transaction that has ended for the open one.
      await home.expectLeading();
      return { opened };
    }
    if (producer !== undefined && request.kind === 'end' && request.isCommit && this.#mustWait(producer)) {
      this.#open.restartTimeout(producer);
      return BUSY;
    }
    const { commit, ...outcome } = await home.propose(request);
    if (commit === undefined) return outcome;
    const held = await orAfter(timers, COMMIT_WAIT_MS, commits.complete(commit), undefined);
    if (held === undefined) return BUSY;
    return held.verdict === 'held' ? {} : { refusal: held.verdict === 'gone' ? 'fenced' : 'refused' };
  }

  #isEarly({ kind, id }: ProducerRequest): boolean {
    const { home, commits } = this.#parts;
    if (home.isEnded) return false;
    // The checks of a commit must see all its batches and offsets.
    const isAddition = (other: Command): boolean =>
      (other.kind === 'stage' || other.kind === 'claim') && other.id === id;
    if (kind === 'end' && [...home.proposed].some(isAddition)) return true;
    // Clients would otherwise poll for the end of a commit, with an entry for each try.
    if (home.machine.producers.all.get(id)?.phase !== 'committing') return false;
    return [...commits.running].some(({ commit }) => isKafkaCommit(commit) && commit.id === id);
  }

  /** The records for a deleted topic are dropped, and the rest commits, as in Kafka. */
  #mustWait({ parts, claim }: Producer): boolean {
    const { context, home, commits } = this.#parts;
    const content = { parts: parts.filter(({ target }) => !context.host.catalog.isDeleted(target)), claim };
    return awaitsTopic(context, content) || awaitsRoom(home, commits, content);
  }
}
