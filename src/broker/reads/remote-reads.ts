/** The reads and polls that Kafka's shared port sends to other nodes. They go to replicas that receive new records. */
import { onLogError } from '../../base/background.ts';
import { Fifo } from '../../base/fifo.ts';
import type { CallOf } from '../../cluster/index.ts';
import type { NodeContext, Route } from '../../node/index.ts';
import type { Caller, ReadRequest, ReadResult } from '../api.ts';
import { RemoteLog } from './remote-log.ts';

/** A peer queues at most 64 MiB of answers, and a usual page has up to 1 MiB. */
const READS_PER_PEER = 64;
const POLL_MS = 2_000;

export interface ForwardedRead extends ReadRequest, Pick<CallOf<'read'>, 'unlessStranded' | 'isPoll'> {
  /** Only this leader is asked, because the node's own replica lags. */
  readonly leader?: string | undefined;
}

type Forward = (route: Route, request: ForwardedRead, caller?: Caller) => Promise<ReadResult>;

export class RemoteReads {
  readonly #context: NodeContext;
  readonly #forward: Forward;
  /** The open views, by the id of their Raft group. */
  readonly #logs = new Map<number, RemoteLog>();
  /** The reads that are in flight or wait for their turn, by peer. */
  readonly #reads = new Map<string, { count: number; readonly waiting: Fifo<() => void> }>();

  constructor(context: NodeContext, forward: Forward) {
    this.#context = context;
    this.#forward = forward;
  }

  /** @throws LogError NO_LEADER if no other replica can be reached. */
  logOf(route: Route): RemoteLog {
    this.#peerOf(route);
    const log = this.#logs.get(route.partition.groupId) ?? this.#open(route);
    log.markUsed();
    return log;
  }

  /** The partition is read on this node again. */
  forget(groupId: number): void {
    this.#logs.get(groupId)?.close();
  }

  async read(route: Route, request: ReadRequest, caller: Caller): Promise<ReadResult> {
    // During an election all replicas are stranded, and their records are still good.
    const fromAny = onLogError(async (error): Promise<ReadResult> => {
      if (error.code !== 'NO_LEADER') throw error;
      return { ...(await this.#forward(route, request, caller)), isTailOld: true };
    });
    const result = await this.#inTurn(this.#peerOf(route), () =>
      this.#forward(route, { ...request, unlessStranded: true }, caller).catch(fromAny),
    );
    if (!result.isTailOld) this.#logs.get(route.partition.groupId)?.learn(result);
    return result;
  }

  #open({ topic: { id }, partition: { groupId, partition } }: Route): RemoteLog {
    const { env, routes } = this.#context;
    const log = new RemoteLog(env, () => this.#logs.delete(groupId));
    this.#logs.set(groupId, log);
    void log.follow(async (offset) => {
      const route = routes.partition({ id }, partition);
      const start = offset === undefined ? ({ kind: 'latest' } as const) : ({ kind: 'offset', offset } as const);
      const request = { topic: { id }, partition, start, bytesMax: 1, level: 'any', isRemote: true } as const;
      return await this.#forward(route, { ...request, waitMs: POLL_MS, isPoll: true, unlessStranded: true });
    });
    return log;
  }

  /** The node that is asked first. */
  #peerOf(route: Route): string {
    const { routes } = this.#context;
    const peer = routes.followerInZone(route.partition) ?? routes.replica(route.partition);
    if (peer === undefined) throw routes.withoutReplica(route);
    return peer;
  }

  /** Limits the reads in flight to each peer. Further reads begin in order of arrival. */
  async #inTurn(peer: string, read: () => Promise<ReadResult>): Promise<ReadResult> {
    const reads = this.#reads.get(peer) ?? { count: 0, waiting: new Fifo<() => void>() };
    this.#reads.set(peer, reads);
    reads.count += 1;
    if (reads.count > READS_PER_PEER) await new Promise<void>((resolve) => reads.waiting.push(resolve));
    try {
      return await read();
    } finally {
      reads.count -= 1;
      reads.waiting.shift()?.();
    }
  }
}
