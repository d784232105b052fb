/**
 * The network of a simulated cluster: links between pairs of nodes, each with two connections that keep the order of
 * messages, as TCP does. A link that is cut in one or both directions silently loses messages there until it is closed.
 * A stalled link delivers late. Messages in flight are lost with their link.
 */
import type { PeerDescription, PeerHandler, PeerMethod, Peers } from '../api/index.ts';
import { LogError } from '../protocol/index.ts';
import type { SimTime } from './sim-time.ts';

/** The clock and timers of the messages. */
type NetworkTime = Pick<SimTime, 'nowMs' | 'add'>;

/** Larger requests use the bulk connection, as between real nodes. */
const CONTROL_BODY_BYTES_MAX = 16 * 1024;

const REDIAL_MS = 50;

type LaneName = 'control' | 'bulk';

interface PendingCall {
  readonly linkId: number;
  reject(error: LogError): void;
}

export class SimNetwork {
  readonly time: NetworkTime;
  /** The peers of nodes that join from now on. */
  readonly ids: string[];
  /** Directed links that lose everything, as "from>to". */
  readonly cut: Set<string> = new Set();
  /** Directed links that deliver nothing before this time. */
  readonly stalledUntilMs: Map<string, number> = new Map();
  readonly #latencyMs: () => number;
  readonly #nodes = new Map<string, SimPeers>();
  readonly #laneFreeMs = new Map<string, number>();
  #links = 0;
  /** The number of messages lost on cut links. */
  dropped = 0;
  /** The number of sent messages, requests and responses. */
  carried = 0;

  constructor(time: NetworkTime, ids: readonly string[], latencyMs: () => number = () => 1) {
    this.time = time;
    this.ids = [...ids];
    this.#latencyMs = latencyMs;
  }

  /** Connects one process of a node to the network. */
  join(id: string): SimPeers {
    const peers = new SimPeers(this, id);
    this.#nodes.set(id, peers);
    return peers;
  }

  node(id: string): SimPeers | undefined {
    return this.#nodes.get(id);
  }

  isCut(a: string, b: string): boolean {
    return this.cut.has(`${a}>${b}`) || this.cut.has(`${b}>${a}`);
  }

  /** Opens a link if both nodes run and accept each other. Returns the reason when one refuses. */
  connect(a: string, b: string): string | undefined {
    const one = this.#nodes.get(a);
    const two = this.#nodes.get(b);
    if (one === undefined || two === undefined || this.isCut(a, b) || one.isUp(b)) return undefined;
    if (!one.knows(b) || !two.knows(a)) {
      // A node that dials one which has removed it is refused as unknown.
      const answer = one.knows(b) ? two.handler.admits(one.handler.identity()) : true;
      if (answer !== true) one.lastErrors.set(b, answer);
      return undefined;
    }
    const answers = [one.handler.admits(two.handler.identity()), two.handler.admits(one.handler.identity())];
    const refused = answers.find((answer) => answer !== true);
    one.lastErrors.set(b, refused === undefined ? undefined : String(refused));
    two.lastErrors.set(a, refused === undefined ? undefined : String(refused));
    if (refused !== undefined) return String(refused);
    this.#links += 1;
    const id = this.#links;
    const [here, there] = [one.handler.identity(), two.handler.identity()];
    one.linkUp(b, id, there);
    two.linkUp(a, id, here);
    return undefined;
  }

  /** Closes the link on both ends. */
  disconnect(a: string, b: string): void {
    this.#nodes.get(a)?.linkDown(b);
    this.#nodes.get(b)?.linkDown(a);
  }

  /** Removes a process that has ended. The others notice after its last messages have arrived. */
  leave(id: string): void {
    this.#nodes.get(id)?.die();
    this.#nodes.delete(id);
    for (const other of this.ids) {
      const peers = this.#nodes.get(other);
      const linkId = peers?.linkTo(id);
      if (peers === undefined || linkId === undefined) continue;
      this.time.add(this.#laneDelayMs(`${id}>${other}/control`, `${id}>${other}`), undefined, () => {
        if (peers.linkTo(id) === linkId) peers.linkDown(id);
      });
    }
  }

  /** Runs `act` at the other end of the link, in the order of the connection, unless the message is lost. */
  carry(from: string, to: string, lane: LaneName, linkId: number, act: (peers: SimPeers) => void): void {
    this.carried += 1;
    const delayMs = this.#laneDelayMs(`${from}>${to}/${lane}`, `${from}>${to}`);
    this.time.add(delayMs, undefined, () => {
      const peers = this.#nodes.get(to);
      if (this.cut.has(`${from}>${to}`)) this.dropped += 1;
      else if (peers !== undefined && peers.linkTo(from) === linkId) act(peers);
    });
  }

  #laneDelayMs(lane: string, link: string): number {
    const stalled = this.stalledUntilMs.get(link) ?? 0;
    const earliest = Math.max(this.time.nowMs + this.#latencyMs(), stalled, this.#laneFreeMs.get(lane) ?? 0);
    this.#laneFreeMs.set(lane, earliest);
    return earliest - this.time.nowMs;
  }
}

export class SimPeers implements Peers {
  readonly #network: SimNetwork;
  readonly #self: string;
  /** Peers as of their last handshake. */
  readonly #known = new Map<string, PeerDescription>();
  readonly #links = new Map<string, number>();
  readonly #pending = new Set<PendingCall>();
  readonly #ids: Set<string>;
  /** Why the last attempt to open a link failed. */
  readonly lastErrors: Map<string, string | undefined> = new Map();
  #handler: PeerHandler | undefined;
  #isDead = false;

  constructor(network: SimNetwork, self: string) {
    this.#network = network;
    this.#self = self;
    this.#ids = new Set(network.ids.filter((id) => id !== self));
  }

  get handler(): PeerHandler {
    return this.#handler!;
  }

  get list(): readonly PeerDescription[] {
    return [...this.#ids].map((id) => this.#describe(id));
  }

  #describe(id: string): PeerDescription {
    const known = this.#known.get(id);
    const isUp = this.#links.has(id);
    const lastError = this.lastErrors.get(id);
    if (known !== undefined) return { ...known, isUp, lastError };
    const unknown = {
      diskUuid: undefined,
      clusterId: undefined,
      clientUrl: undefined,
      version: undefined,
      featureLevel: undefined,
    };
    return { id, peerAddress: `${id}:1`, isUp, lastError, ...unknown };
  }

  attach(handler: PeerHandler): void {
    this.#handler = handler;
  }

  knows(id: string): boolean {
    return this.#ids.has(id);
  }

  learn(id: string): void {
    if (id === this.#self || this.#ids.has(id)) return;
    this.#ids.add(id);
    this.#dial(id);
  }

  forget(id: string): void {
    if (!this.#ids.delete(id)) return;
    this.#network.disconnect(this.#self, id);
  }

  /** Dials repeatedly until there is a link or the peer is removed, as for real links. */
  #dial(id: string): void {
    if (this.#isDead || !this.#ids.has(id) || this.#links.has(id)) return;
    this.#network.connect(this.#self, id);
    this.#network.time.add(REDIAL_MS, undefined, () => this.#dial(id));
  }

  linkTo(id: string): number | undefined {
    return this.#links.get(id);
  }

  linkUp(id: string, linkId: number, identity: ReturnType<PeerHandler['identity']>): void {
    const { nodeId: _, ...own } = identity;
    // The peer may have restarted before this node noticed its end. As in production, the old link goes down first.
    this.linkDown(id);
    this.#known.set(id, { id, isUp: true, ...own });
    this.#links.set(id, linkId);
    this.handler.onUp(id);
  }

  linkDown(id: string): void {
    const linkId = this.#links.get(id);
    if (linkId === undefined) return;
    this.#links.delete(id);
    for (const call of this.#pending) if (call.linkId === linkId) call.reject(new LogError('CONNECTION'));
    this.handler.onDown(id);
  }

  die(): void {
    this.#isDead = true;
  }

  isUp(to: string): boolean {
    return this.#links.has(to);
  }

  queuedBytes(): number {
    return 0;
  }

  send(to: string, lane: LaneName, groupId: number, chunks: readonly Uint8Array[]): boolean {
    const linkId = this.#links.get(to);
    if (linkId === undefined || this.#isDead) return false;
    // The bytes are copied, because nodes do not share memory.
    const bytes = Buffer.concat(chunks);
    this.#network.carry(this.#self, to, lane, linkId, (peers) => peers.handler.onMessage(this.#self, groupId, bytes));
    return true;
  }

  call(
    to: string,
    method: PeerMethod,
    body: readonly Uint8Array[],
    { timeoutMs, isOrdered }: { timeoutMs: number; isOrdered?: boolean | undefined },
  ): Promise<Uint8Array> {
    const linkId = this.#links.get(to);
    if (linkId === undefined || this.#isDead) {
      return Promise.reject(new LogError('CONNECTION', `${to} is down`, { outcome: 'none' }));
    }
    const bytes = Buffer.concat(body);
    return new Promise((resolve, reject) => {
      const call: PendingCall = { linkId, reject: (error) => settle(() => reject(error)) };
      const settle = (finish: () => void): void => {
        // A response after the timeout is dropped.
        if (!this.#pending.delete(call)) return;
        timer.cancel();
        finish();
      };
      const timer = this.#network.time.add(timeoutMs, undefined, () => call.reject(new LogError('TIMEOUT')));
      this.#pending.add(call);
      this.#network.carry(this.#self, to, isOrdered === true ? 'bulk' : laneFor(bytes.length), linkId, (peers) => {
        const answer = (length: number, finish: () => void): void =>
          peers.#network.carry(to, this.#self, laneFor(length), linkId, () => settle(finish));
        peers.handler.onCall(this.#self, method, bytes).then(
          (chunks) => {
            const result = Buffer.concat(chunks);
            if (!peers.#isDead) answer(result.length, () => resolve(result));
          },
          (error: unknown) => {
            const failure = LogError.is(error) ? error : new LogError('INTERNAL', String(error), { cause: error });
            if (!peers.#isDead) answer(0, () => reject(failure));
          },
        );
      });
    });
  }
}

function laneFor(bytes: number): LaneName {
  return bytes <= CONTROL_BODY_BYTES_MAX ? 'control' : 'bulk';
}
