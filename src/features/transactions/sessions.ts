/** What the leader of a home knows about Kafka's open transactions beyond its log: ages, timeouts and offsets. */
import { Background } from '../../base/background.ts';
import type { Context } from '../../broker/feature.ts';
import { RunningTime } from '../../broker/running-time.ts';
import { LogError } from '../../protocol/index.ts';
import type { Home } from './home.ts';
import type { Command, Session, Writer } from './machine/index.ts';

interface Opening {
  readonly opened: number;
  /** The running time from which the timeout counts. */
  runningMs: number;
  /** The tail of each target at the transaction's first batch for it. */
  readonly tails: Map<number, Promise<number>>;
}

export class Sessions {
  readonly #context: Context;
  readonly #home: Home;
  readonly #time: RunningTime;
  readonly #expiring: Background;
  /** The open transactions, by transactional id. A new leader restarts their ages and timeouts. */
  readonly #openings = new Map<string, Opening>();
  /** When this leader first saw the latest transaction of each session. */
  readonly #seen = new WeakMap<Session, { readonly opened: number; readonly atMs: number }>();

  constructor(context: Context, home: Home) {
    this.#context = context;
    this.#home = home;
    this.#time = new RunningTime(context.env.clock);
    this.#expiring = new Background(context.env.logger, 'expiring a transaction failed; retrying');
    for (const session of home.machine.open) this.onOpened(session);
  }

  tick(): void {
    this.#time.tick();
    const { sessions } = this.#home.machine;
    const due: Command[] = [];
    for (const [id, { opened, runningMs }] of this.#openings) {
      const session = sessions.get(id);
      if (session?.phase !== 'open') this.#openings.delete(id);
      else if (this.#time.nowMs - runningMs > session.timeoutMs)
        due.push({ kind: 'expire', id, opened, wasOpen: true });
    }
    if (due.length > 0)
      this.#expiring.run(async () => void (await Promise.all(due.map((each) => this.#home.propose(each)))));
  }

  /** Returns the session of a writer that has not been replaced. */
  of({ id, producerId, epoch }: Writer): Session | undefined {
    const session = this.#home.machine.sessions.get(id);
    return session?.producerId === producerId && session.epoch === epoch ? session : undefined;
  }

  /** Returns the session of a writer that has an open transaction. */
  openOf(writer: Writer): Session | undefined {
    const session = this.of(writer);
    return session?.phase === 'open' ? session : undefined;
  }

  /** @returns the identity of the transaction, unless another request has opened it. */
  onOpened(writer: Writer): number | undefined {
    const session = this.openOf(writer);
    if (session === undefined || this.#openingOf(writer) !== undefined) return undefined;
    const { opened } = session;
    this.#see(session);
    this.#openings.set(writer.id, { opened, runningMs: this.#time.nowMs, tails: new Map() });
    return opened;
  }

  /** The latest transaction of the session has at least this age. */
  ageMsOf(session: Session): number {
    if (this.#seen.get(session)?.opened !== session.opened) this.#see(session);
    return this.#context.env.clock.monotonicMs() - this.#seen.get(session)!.atMs;
  }

  #see(session: Session): void {
    this.#seen.set(session, { opened: session.opened, atMs: this.#context.env.clock.monotonicMs() });
  }

  /**
   * Returns the lowest offset that the open transaction can get in a target. The tail is linearizable, because a
   * follower or a deposed leader may lack the writer's previous transaction.
   */
  async tailOf(writer: Writer, target: number): Promise<number | undefined> {
    const opening = this.#openingOf(writer);
    if (opening === undefined) return undefined;
    const { tails } = opening;
    if (!tails.has(target)) tails.set(target, this.#readTail(target));
    try {
      const tail = await tails.get(target);
      // After the commit, the tail may include the transaction itself.
      return this.#openingOf(writer) === opening ? tail : undefined;
    } catch (error) {
      tails.delete(target);
      throw error;
    }
  }

  async #readTail(target: number): Promise<number> {
    const { host, fetch } = this.#context;
    const topic = host.catalog.topicOfGroup(target);
    if (topic === undefined) throw new LogError('NOT_YET', "The transaction's coordinator does not know the topic.");
    const { partition } = host.catalog.partitionOf(target)!;
    const caller = { name: 'transactions', address: '', protocol: 'in-process', inflightBytes: 0 } as const;
    return (await fetch.tail({ id: topic.id }, partition, caller)).tail;
  }

  /** Whether a target is new to a writer that has used a deleted topic. */
  mayBeRecreated(writer: Writer, target: number): boolean {
    const last = this.openOf(writer)?.last;
    if (last === undefined || last.has(target)) return false;
    return [...last.keys()].some((earlier) => this.#context.host.catalog.isDeleted(earlier));
  }

  #openingOf(writer: Writer): Opening | undefined {
    const opening = this.#openings.get(writer.id);
    return opening?.opened === this.openOf(writer)?.opened ? opening : undefined;
  }

  /** A transaction must not time out while the cluster makes its commit wait. */
  restartTimeout(id: string): void {
    const opening = this.#openings.get(id);
    if (opening !== undefined) opening.runningMs = this.#time.nowMs;
  }
}
