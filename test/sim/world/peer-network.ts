/**
 * The network between nodes behind the interface that the broker uses (src/cluster/peers.ts): one link for each pair of
 * nodes, two lanes for each link, messages in order within a lane. A link never duplicates or reorders messages, and
 * what was sent on it is lost with it, as with real links. Everything else can happen: a cut direction silently loses
 * messages until the link is closed; a lost packet delays all later ones; lanes and links overtake each other.
 */
import type { PeerDescription, PeerHandler, PeerMethod, Peers } from '../../../src/api/index.ts';
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import type { SimProcess } from './process.ts';

/** Larger requests use the bulk lane, as between real nodes. */
const CONTROL_BODY_BYTES_MAX = 16 * 1024;
const QUEUED_BYTES_MAX = 32 * 1024 * 1024;

type LaneName = 'control' | 'bulk';

export interface PeerNetworkOptions {
  latencyMs(from: string, to: string): number;
  /** Whether this direction loses everything. */
  isCut(from: string, to: string): boolean;
  /** Until when this direction delivers nothing, without loss. */
  blockedUntilMs(from: string, to: string): number;
  /** Whether the entries of the catalog are kept from this node. */
  isStale?(node: string): boolean;
  /** Whether the entries of this group are kept from all its followers. */
  isStalled?(groupId: number): boolean;
  /** The rate of the bulk lanes to this node; undefined: it has no limit. */
  bulkBytesPerMs?(node: string): number | undefined;
  /** Whether the next message for the bulk lane uses the control lane, as small ones do beside a bulk load. */
  takesFastLane?(): boolean;
  onMessage?(from: string, to: string, groupId: number, bytes: Uint8Array): void;
  /** The message that arrives: the given one or a forged one. */
  forged(from: string, to: string, groupId: number, bytes: Uint8Array): Uint8Array;
}

interface PendingCall {
  reject(error: LogError): void;
}

/** One end of a link. */
interface LinkEnd {
  readonly linkId: number;
  readonly pending: Set<PendingCall>;
  readonly laneFreeMs: Record<LaneName, number>;
  readonly queuedBytes: Record<LaneName, number>;
}

/** With a port: nodes ignore members without a valid address. */
export function peerAddressOf(id: string): string {
  return `${id}:1`;
}

export class PeerNetwork {
  readonly options: PeerNetworkOptions;
  readonly #nodes = new Map<string, SimPeers>();
  /** All machines in order, including lost ones that are still members. */
  readonly ids: string[] = [];
  #links = 0;
  /** The number of messages lost on cut links. */
  lost = 0;

  constructor(options: PeerNetworkOptions) {
    this.options = options;
  }

  /** Connects one process of a node to the network. @param configured The peers in its configuration. */
  join(process: SimProcess, configured: readonly string[]): SimPeers {
    const peers = new SimPeers(this, process, configured);
    this.#nodes.set(process.name, peers);
    return peers;
  }

  node(id: string): SimPeers | undefined {
    return this.#nodes.get(id);
  }

  isCut(a: string, b: string): boolean {
    return this.options.isCut(a, b) || this.options.isCut(b, a);
  }

  /** Opens a link if both nodes run and accept each other. Returns the reason when one refuses. */
  connect(a: string, b: string): string | undefined {
    const one = this.#nodes.get(a);
    const two = this.#nodes.get(b);
    if (one === undefined || two === undefined || one.process.isPaused || two.process.isPaused) return undefined;
    if (this.isCut(a, b) || one.isUp(b)) return undefined;
    const refused = [one.admits(two), two.admits(one)].find((answer) => answer !== true);
    if (refused !== undefined) return String(refused);
    this.#links += 1;
    const linkId = this.#links;
    const identities = [one.handler.identity(), two.handler.identity()] as const;
    one.linkUp(b, linkId, identities[1]);
    two.linkUp(a, linkId, identities[0]);
    return undefined;
  }

  /** Closes the link on both ends. */
  disconnect(a: string, b: string): void {
    for (const [from, to] of [
      [a, b],
      [b, a],
    ] as const) {
      const peers = this.#nodes.get(from);
      const linkId = peers?.linkTo(to);
      if (peers !== undefined && linkId !== undefined) peers.process.in(0, 'message', () => peers.linkDown(to, linkId));
    }
  }

  /** Removes a process that has ended. The others notice after its last messages have arrived. */
  leave(process: SimProcess): void {
    if (this.#nodes.get(process.name)?.process !== process) return;
    this.#nodes.delete(process.name);
    for (const peers of this.#nodes.values()) {
      const linkId = peers.linkTo(process.name);
      if (linkId === undefined) continue;
      const delayMs = this.options.latencyMs(process.name, peers.process.name);
      peers.process.in(delayMs, 'message', () => peers.linkDown(process.name, linkId));
    }
  }

  /** Runs `act` at the other end of the link, in the order of the lane, unless the message is lost. */
  carry(from: SimPeers, to: string, lane: LaneName, bytes: number, act: (peers: SimPeers) => void): void {
    const end = from.end(to);
    const receiver = this.#nodes.get(to);
    // A process that exits within an event still runs that event's promise callbacks, which a real one does not.
    if (from.process.isOver || end === undefined || receiver === undefined) return;
    const { latencyMs, blockedUntilMs, bulkBytesPerMs, isCut } = this.options;
    const sender = from.process.name;
    const { nowMs } = receiver.process.scheduler;
    const beginsMs = Math.max(nowMs + latencyMs(sender, to), blockedUntilMs(sender, to), end.laneFreeMs[lane]);
    const bytesPerMs = lane === 'bulk' ? bulkBytesPerMs?.(to) : undefined;
    const atMs = beginsMs + (bytesPerMs === undefined ? 0 : bytes / bytesPerMs);
    end.laneFreeMs[lane] = atMs;
    end.queuedBytes[lane] += bytes;
    receiver.process.in(atMs - nowMs, 'message', () => {
      end.queuedBytes[lane] -= bytes;
      if (isCut(sender, to)) this.lost += 1;
      else if (receiver.linkTo(sender) === end.linkId) act(receiver);
    });
  }
}

export class SimPeers implements Peers {
  readonly process: SimProcess;
  readonly #network: PeerNetwork;
  /** Peers as of their last handshake. */
  readonly #known = new Map<string, PeerDescription>();
  readonly #links = new Map<string, LinkEnd>();
  /** The peers that it connects to: those of its configuration and those that its broker added. */
  readonly #peers: Set<string>;
  #handler: PeerHandler | undefined;

  constructor(network: PeerNetwork, process: SimProcess, configured: readonly string[]) {
    this.#network = network;
    this.process = process;
    this.#peers = new Set(configured.filter((id) => id !== process.name));
  }

  get handler(): PeerHandler {
    return this.#handler!;
  }

  get list(): readonly PeerDescription[] {
    return this.#network.ids.filter((id) => this.#peers.has(id)).map((id) => this.#describe(id));
  }

  #describe(id: string): PeerDescription {
    const known = this.#known.get(id);
    const isUp = this.#links.has(id);
    if (known !== undefined) return { ...known, isUp };
    const unknown = {
      diskUuid: undefined,
      clusterId: undefined,
      clientUrl: undefined,
      version: undefined,
      featureLevel: undefined,
    };
    return { id, peerAddress: peerAddressOf(id), isUp, ...unknown };
  }

  attach(handler: PeerHandler): void {
    this.#handler = handler;
  }

  learn(id: string): void {
    if (id !== this.process.name) this.#peers.add(id);
  }

  forget(id: string): void {
    this.#peers.delete(id);
    this.#network.disconnect(this.process.name, id);
  }

  admits(other: SimPeers): true | string {
    if (!this.#peers.has(other.process.name)) return `${other.process.name} is not among the peers`;
    if (this.#handler === undefined || other.#handler === undefined) return 'this node is still starting';
    return this.#handler.admits(other.#handler.identity());
  }

  end(to: string): LinkEnd | undefined {
    return this.#links.get(to);
  }

  linkTo(id: string): number | undefined {
    return this.#links.get(id)?.linkId;
  }

  linkUp(id: string, linkId: number, identity: ReturnType<PeerHandler['identity']>): void {
    const { nodeId: _, ...own } = identity;
    this.#known.set(id, { id, isUp: true, ...own });
    const lanes = { control: 0, bulk: 0 };
    const replaced = this.#links.get(id);
    this.#links.set(id, { linkId, pending: new Set(), laneFreeMs: { ...lanes }, queuedBytes: lanes });
    this.process.in(0, 'message', () => {
      // The peer restarted before this node noticed its end. As in production, the old link goes down first.
      if (replaced !== undefined) this.#closed(id, replaced);
      if (this.linkTo(id) === linkId) this.handler.onUp(id);
    });
  }

  linkDown(id: string, linkId: number): void {
    const end = this.#links.get(id);
    if (end?.linkId !== linkId) return;
    this.#links.delete(id);
    this.#closed(id, end);
  }

  #closed(id: string, end: LinkEnd): void {
    for (const call of end.pending) call.reject(new LogError('CONNECTION'));
    this.handler.onDown(id);
  }

  isUp(to: string): boolean {
    return this.#links.has(to);
  }

  queuedBytes(to: string, lane: LaneName): number {
    return this.#links.get(to)?.queuedBytes[lane] ?? 0;
  }

  send(to: string, lane: LaneName, groupId: number, chunks: readonly Uint8Array[]): boolean {
    const end = this.#links.get(to);
    if (end === undefined || end.queuedBytes[lane] > QUEUED_BYTES_MAX) return false;
    if (groupId === CATALOG_GROUP && lane === 'bulk' && this.#network.options.isStale?.(to)) return true;
    if (lane === 'bulk' && this.#network.options.isStalled?.(groupId)) return true;
    // Copied, because processes do not share memory.
    const bytes = Buffer.concat(chunks);
    const from = this.process.name;
    // A group that fills a link keeps the bulk lane (src/server/peers/fast-lane.ts), so nothing evades the limit.
    const mayOvertake = lane === 'bulk' && this.#network.options.bulkBytesPerMs?.(to) === undefined;
    const used = mayOvertake && this.#network.options.takesFastLane?.() ? 'control' : lane;
    this.#network.carry(this, to, used, bytes.length, (peers) => {
      this.#network.options.onMessage?.(from, to, groupId, bytes);
      peers.handler.onMessage(from, groupId, this.#network.options.forged(from, to, groupId, bytes));
    });
    return true;
  }

  call(
    to: string,
    method: PeerMethod,
    body: readonly Uint8Array[],
    { timeoutMs }: { timeoutMs: number },
  ): Promise<Uint8Array> {
    const end = this.#links.get(to);
    if (end === undefined) return Promise.reject(new LogError('CONNECTION', `${to} is down`, { outcome: 'none' }));
    const bytes = Buffer.concat(body);
    return new Promise((resolve, reject) => {
      const call: PendingCall = { reject: (error) => settle(() => reject(error)) };
      const settle = (finish: () => void): void => {
        // A response after the timeout is dropped.
        if (!end.pending.delete(call)) return;
        timer.cancel();
        finish();
      };
      const timer = this.process.env.timers.after(timeoutMs, () => call.reject(new LogError('TIMEOUT')));
      end.pending.add(call);
      const fetchesCatalog = method === 'catalog-peers' && bytes.includes('"after"');
      if (fetchesCatalog && this.#network.options.isStale?.(this.process.name)) return;
      this.#network.carry(this, to, laneFor(bytes.length), bytes.length, (peers) =>
        peers.#answer(this.process.name, method, bytes, (result) =>
          settle(() => (result instanceof LogError ? reject(result) : resolve(result))),
        ),
      );
    });
  }

  #answer(from: string, method: PeerMethod, body: Uint8Array, respond: (result: Uint8Array | LogError) => void): void {
    const linkId = this.linkTo(from);
    const send = (result: Uint8Array | LogError, bytes: number): void => {
      if (this.linkTo(from) === linkId) this.#network.carry(this, from, laneFor(bytes), bytes, () => respond(result));
    };
    this.handler.onCall(from, method, body).then(
      (chunks) => {
        const result = Buffer.concat(chunks);
        send(result, result.length);
      },
      (error: unknown) => {
        send(LogError.is(error) ? error : new LogError('INTERNAL', String(error), { cause: error }), 0);
      },
    );
  }
}

function laneFor(bytes: number): LaneName {
  return bytes <= CONTROL_BODY_BYTES_MAX ? 'control' : 'bulk';
}
