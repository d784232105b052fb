/**
 * What one connection knows of its transactions.
 *
 * Invariant: an EndTxn never ends a transaction that was opened after the request was sent. The request names no
 * transaction, so this node names one for it: the transaction that this connection has opened, or one that is older
 * than this connection. Any other EndTxn closes the connection, and only a living client repeats the request.
 *
 * A paused node or a proxy can accept a connection long after its client has given up and moved to another node. So on
 * the shared port, the age of a connection counts only once the client has sent something after a response.
 */
import type { BrokerApi, TransactionAnswer, TransactionRequest, TransactionWriter } from '../../../api/index.ts';
import type { Env, TimerHandle } from '../../../base/env.ts';
import { LogError } from '../../../protocol/index.ts';
import type { KafkaPort } from '../ports.ts';
import { rethrowRefusal } from './refusals.ts';

/** No transaction has this identity, so a home answers with the identity of the open one. */
export const NO_TRANSACTION = 0;
/** How long a connection may stay without EndTxn after AddOffsetsToTxn. */
const END_WAIT_MS = 5_000;
/** Clients use one transactional id on each connection. A forgotten id costs a new connection. */
const IDS_MAX = 16;
/** How much faster the clock of another node may run. */
const CLOCK_RATE_MAX = 1.1;

interface Sender {
  readonly api: BrokerApi;
  readonly port: KafkaPort;
  readonly signal: AbortSignal;
}

export function askHome({ api, port }: Sender, request: TransactionRequest): Promise<TransactionAnswer> {
  return api.transact(request, port.servedBy).catch(rethrowRefusal);
}

export class ConnectionTransactions {
  readonly #env: Env;
  readonly #onOverdue: () => void;
  readonly #connectedMs: number;
  /** The last transaction that this connection has opened, by transactional id. */
  readonly #opened = new Map<string, number>();
  #timer: TimerHandle | undefined;
  #isOverdue = false;
  #hasRoundTrip = false;

  constructor(env: Env, onOverdue: () => void) {
    this.#env = env;
    this.#onOverdue = onOverdue;
    this.#connectedMs = env.clock.monotonicMs();
  }

  /** Whether the connection has to close once its requests are answered. The transaction stays open. */
  get isOverdue(): boolean {
    return this.#isOverdue;
  }

  /** Data has arrived after a response was sent. */
  onRoundTrip(): void {
    this.#hasRoundTrip = true;
  }

  async open(writer: TransactionWriter, sender: Sender): Promise<undefined> {
    const { opened } = await askHome(sender, { kind: 'open', ...writer });
    if (opened === undefined) return;
    this.#opened.delete(writer.id);
    this.#opened.set(writer.id, opened);
    if (this.#opened.size > IDS_MAX) this.#opened.delete(this.#opened.keys().next().value!);
  }

  /** @returns false if the request may be meant for an earlier transaction, and so had no effect. */
  async end(writer: TransactionWriter, isCommit: boolean, sender: Sender): Promise<boolean> {
    const request = { kind: 'end', ...writer, isCommit } as const;
    const { other } = await askHome(sender, { ...request, opened: this.#opened.get(writer.id) ?? NO_TRANSACTION });
    if (other === undefined) return true;
    // This age is measured after the transaction's, so a slow answer only makes the connection seem older.
    const ageMs = this.#env.clock.monotonicMs() - this.#connectedMs;
    const isYounger = ageMs * (sender.port.servedBy === 'any' ? CLOCK_RATE_MAX : 1) < other.ageMs;
    if (!isYounger || sender.signal.aborted) return false;
    if (sender.port.servedBy === 'any' && !this.#hasRoundTrip)
      throw new LogError('NOT_YET', 'The first request of a connection may be outdated. Repeat it.');
    return (await askHome(sender, { ...request, opened: other.opened })).other === undefined;
  }

  /**
   * librdkafka hangs after AddOffsetsToTxn if it has lost the broker that coordinated its group, and so blocks the
   * group. This happens on both ports, and only a closed connection wakes the client.
   */
  awaitEnd(): void {
    this.#timer ??= this.#env.timers.after(END_WAIT_MS, () => {
      this.#isOverdue = true;
      this.#onOverdue();
    });
  }

  stopWaiting(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#isOverdue = false;
  }
}
