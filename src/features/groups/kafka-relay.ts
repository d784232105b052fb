/**
 * Carries a request to a classic group to its coordinator, with the permissions and the lifetime of its sender.
 * A request is never repeated after its sender has gone: an old commit could otherwise overwrite a newer one.
 */
import { onLogError } from '../../base/background.ts';
import { sleep } from '../../base/sleep.ts';
import type { Context } from '../../broker/feature.ts';
import { isLeaderLost, LEADER_WAIT_MS, REQUEST_MS } from '../../broker/leaders/leader-requests.ts';
import { type AnswerOf, type CallOf, sendCall } from '../../cluster/index.ts';
import type { CatalogPartition } from '../../machines/index.ts';
import { LogError, type Rights, SESSION_MS_MAX } from '../../protocol/index.ts';
import { GROUP_CALLS, type GroupCalls } from './calls.ts';
import type { CoordinatorLeader } from './coordinator-leader.ts';
import { type ClassicSender, callerOf, KafkaGroupRefusal, type KafkaGroupRequest } from './kafka-requests.ts';
import { knownTopics } from './known-topics.ts';

const RETRY_MS = 50;

type RelayedCall = CallOf<'classic', GroupCalls>;

export class KafkaGroupRelay {
  readonly #context: Context;
  /** The relayed requests that this node is answering, by id. */
  readonly #served = new Map<string, { readonly node: string; readonly gone: AbortController }>();

  constructor(context: Context) {
    this.#context = context;
  }

  /** @param answerHere Answers while this node is the coordinator. */
  async send(
    { groupId, partition }: CatalogPartition,
    request: KafkaGroupRequest,
    sender: ClassicSender,
    answerHere: () => Promise<unknown>,
  ): Promise<unknown> {
    const { env, routes, nodeId: node } = this.#context;
    const { tag, rights, signal } = sender;
    const id = Buffer.from(env.random.bytes(12)).toString('hex');
    const isWaiting = request.kind === 'join' || request.kind === 'sync';
    if (isWaiting && signal.aborted) throw new LogError('DRAINING');
    let retryByMs: number | undefined;
    for (;;) {
      try {
        const leader = routes.leader(groupId);
        if (leader === undefined) throw routes.withoutLeader(groupId);
        if (leader === node) return await answerHere();
        const call = { partition, classic: toJson(request), id, node, tag, rights };
        return await routes.unlessLedByOther(groupId, leader, this.#ask(leader, call, sender, isWaiting));
      } catch (error) {
        retryByMs ??= env.clock.monotonicMs() + LEADER_WAIT_MS;
        if (!isLeaderLost(error)) throw error;
        await sleep(env.timers, RETRY_MS);
        if (signal.aborted || env.clock.monotonicMs() >= retryByMs) throw error;
      }
    }
  }

  async #ask(leader: string, call: RelayedCall, { signal, deny }: ClassicSender, isWaiting: boolean): Promise<unknown> {
    const { peers, env } = this.#context;
    let isPending = true;
    // The notice is repeated, because it can overtake a large request.
    const abandon = async (): Promise<void> => {
      const notice = { partition: call.partition, abandon: call.id };
      while (isPending) {
        const sent = sendCall(peers, leader, GROUP_CALLS.abandon, notice, { timeoutMs: REQUEST_MS });
        await sent.catch(onLogError(() => undefined));
        await sleep(env.timers, RETRY_MS);
      }
    };
    if (isWaiting) signal.addEventListener('abort', abandon);
    try {
      const timeoutMs = isWaiting ? SESSION_MS_MAX : REQUEST_MS;
      const { head } = await sendCall(peers, leader, GROUP_CALLS.classic, call, { timeoutMs });
      if (head.refusal !== undefined)
        throw new KafkaGroupRefusal(head.refusal as KafkaGroupRefusal['reason'], head.advice);
      return fromJson(head.answer);
    } catch (error) {
      throw LogError.is(error) && error.code === 'FORBIDDEN' ? deny() : error;
    } finally {
      isPending = false;
      signal.removeEventListener('abort', abandon);
    }
  }

  async serve(leader: CoordinatorLeader, call: RelayedCall): Promise<AnswerOf<'classic', GroupCalls>> {
    const { id, node, tag } = call;
    const request = fromJson(call.classic) as KafkaGroupRequest;
    if ('topicIds' in request) this.#expectKnown(request.topicIds);
    const gone = new AbortController();
    const deny = (): LogError => new LogError('FORBIDDEN');
    // A repeated call replaces the call whose link broke.
    this.abandon(id);
    this.#served.set(id, { node, gone });
    try {
      const caller = callerOf({ signal: gone.signal, tag, rights: call.rights as Rights, deny });
      return { answer: toJson(await leader.answerClassic(request, caller)) };
    } catch (error) {
      if (error instanceof KafkaGroupRefusal)
        return { refusal: error.reason, ...(error.advice !== '' && { advice: error.advice }) };
      throw error;
    } finally {
      if (this.#served.get(id)?.gone === gone) this.#served.delete(id);
    }
  }

  abandon(id: string): void {
    this.#served.get(id)?.gone.abort();
  }

  /** The clients of a node that is down have lost their connections. */
  tick(): void {
    for (const { node, gone } of this.#served.values()) if (!this.#context.peers.isUp(node)) gone.abort();
  }

  /** A coordinator whose catalog lags would hide the positions in a new topic, and so reset the consumer. */
  #expectKnown(topicIds: readonly number[]): void {
    const { catalog } = this.#context.host;
    const topics = knownTopics(this.#context);
    if (topicIds.some((id) => catalog.topicById(id) === undefined && !topics.isDeleted(id))) {
      throw new LogError('NOT_LEADER', "The coordinator's catalog lacks a topic of the request.");
    }
  }
}

/** Replaces bytes and maps, which JSON lacks. No client chooses the keys of an object, so the tags are unambiguous. */
function toJson(value: unknown): unknown {
  if (value instanceof Uint8Array) return { $bytes: Buffer.from(value).toString('base64') };
  return value instanceof Map ? { $map: toJson([...value]) } : mapChildren(value, toJson);
}

function fromJson(value: unknown): unknown {
  const { $bytes, $map } = (value ?? {}) as { readonly $bytes?: string; readonly $map?: unknown };
  // A member keeps its bytes for long, so they must not share a slab.
  if ($bytes !== undefined) return new Uint8Array(Buffer.from($bytes, 'base64'));
  return $map === undefined ? mapChildren(value, fromJson) : new Map(fromJson($map) as [unknown, unknown][]);
}

function mapChildren(value: unknown, convert: (child: unknown) => unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(convert);
  return Object.fromEntries(Object.entries(value).map(([key, child]) => [key, convert(child)]));
}
