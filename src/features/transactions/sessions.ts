/** What the leader of a home knows about Kafka's open transactions beyond its log: their timeouts and connections. */
import { Background } from '../../base/background.ts';
import type { Context } from '../../broker/feature.ts';
import { RunningTime } from '../../broker/running-time.ts';
import type { Home } from './home.ts';
import type { Command, Session } from './machine/index.ts';

interface Opening {
  readonly opened: number;
  readonly connection?: number;
  readonly atMs: number;
  /** The running time from which the timeout counts. */
  runningMs: number;
}

export class Sessions {
  readonly #context: Context;
  readonly #home: Home;
  readonly #time: RunningTime;
  readonly #expiring: Background;
  /** When and on which connection each open transaction began. A new leader restarts the timeouts. */
  readonly #openings = new Map<string, Opening>();

  constructor(context: Context, home: Home) {
    this.#context = context;
    this.#home = home;
    this.#time = new RunningTime(context.env.clock);
    this.#expiring = new Background(context.env.logger, 'expiring a transaction failed; retrying');
    const atMs = context.env.clock.monotonicMs();
    for (const { id, opened } of home.machine.open)
      this.#openings.set(id, { opened, atMs, runningMs: this.#time.nowMs });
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

  /** @param connection The monotonic time at which the client connected to this node. */
  onOpened(id: string, connection: number): void {
    const session = this.#home.machine.sessions.get(id);
    if (session === undefined || this.#openings.get(id)?.opened === session.opened) return;
    const atMs = this.#context.env.clock.monotonicMs();
    this.#openings.set(id, { opened: session.opened, connection, atMs, runningMs: this.#time.nowMs });
  }

  /** EndTxn names no transaction. On another connection that is older than the open one, it may mean an earlier one. */
  mayEnd({ id, opened }: Session, connection: number): boolean {
    const opening = this.#openings.get(id);
    return opening?.opened === opened && (connection === opening.connection || connection >= opening.atMs);
  }

  /** A transaction must not time out while the cluster makes its commit wait. */
  restartTimeout(id: string): void {
    const opening = this.#openings.get(id);
    if (opening !== undefined) opening.runningMs = this.#time.nowMs;
  }
}
