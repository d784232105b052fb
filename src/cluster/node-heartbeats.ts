/**
 * Heartbeats between nodes. One heartbeat for each pair of nodes replaces one for each group, so idle groups send
 * nothing (src/raft/quiescence.ts). Every node sends a heartbeat to every peer once per heartbeat period, and reports a
 * silent peer to its partitions.
 *
 * Once a second, after a lost leadership and on request, a heartbeat also lists the groups that its sender leads. A
 * quiescent replica whose leader is missing in that list wakes: the message about the end of the leadership may have
 * been lost. A peer that was silent and sends again is asked for its list, so that one message makes all replicas that
 * woke quiescent again.
 *
 * All other heartbeats report the state of the sender's catalog. An extra one is sent when a link opens and when the
 * catalog changes, so a peer learns of the change before any later acknowledgment of this node.
 *
 *   heartbeat   u8 1   u8 flags (1: has a list, 2: requests one, 4: has a report)   then the list or the report
 *   list        u32 count, then each u32 group, u53 term
 *   report      u53 applied index   u53 changed index   u53 term   text leader (empty: none)
 *
 *
 * Heartbeats travel with the control messages of Raft, under a group id that no group has. A lost one does no harm.
 */

import { ByteReader, ByteWriter, MalformedBytes } from '../base/byte-fields.ts';
import type { RaftTiming, Transport } from '../partition/index.ts';
import { FailureDetector } from './failure-detector.ts';

/** The group id of messages between nodes. Group ids count up from 0 and never reach it. */
export const NODE_GROUP = 0xffff_ffff;

export interface Led {
  readonly groupId: number;
  readonly term: number;
}

/** The state of a node's catalog. */
export interface CatalogReport {
  readonly appliedIndex: number;
  /** No entry after this one has changed the catalog. Elections add entries that change nothing. */
  readonly changedIndex: number;
  readonly term: number;
  /** The catalog's leader, if the node has contact with it. */
  readonly leader: string | undefined;
}

/** The source and the receiver of catalog reports. */
export interface CatalogReports {
  report(): CatalogReport;
  /** Called for every heartbeat, with or without a report. */
  onHeartbeat(peer: string, report: CatalogReport | undefined): void;
}

export interface NodeHeartbeatsParts {
  readonly catalog: CatalogReports;
  readonly transport: Pick<Transport, 'send' | 'isUp'>;
  readonly heartbeatTicks: number;
  /**
   * The least number of ticks without a message after which a peer counts as silent. At most the shortest election
   * timeout, because a group that wakes counts these ticks as part of its own timeout.
   */
  readonly silentTicks: number;
  /** Ticks between two lists. */
  readonly listTicks: number;
  /** The groups this node leads. */
  led(): Iterable<Led>;
  /** Called repeatedly while the peer is silent. */
  onSilent(peer: string, ticks: number): void;
  /** A silent peer has sent a message again. */
  onReceivedAgain(peer: string): void;
  /** Reports all groups that `peer` leads, as a map from group id to term. */
  onList(peer: string, led: ReadonlyMap<number, number>): void;
}

/** The partitions of a node, which rely on its heartbeats while they are quiescent. */
export interface QuiescentPartitions {
  led(): Iterable<Led>;
  peerSilent(peer: string, ticks: number): void;
  peerLeads(peer: string, led?: ReadonlyMap<number, number>): void;
}

const HEARTBEAT = 1;
const HAS_LIST = 1;
const REQUESTS_LIST = 2;
const HAS_REPORT = 4;
const LIST_MS = 1_000;

export class NodeHeartbeats {
  readonly #parts: NodeHeartbeatsParts;
  readonly #failureDetector: FailureDetector;
  /** Peers that were silent and have not sent a list since. */
  readonly #listMissing = new Set<string>();
  #ticks = 0;
  #listDue = 0;

  /** Heartbeats for the partitions of a broker, at the pace of its heartbeats. */
  static of(
    { tickMs, timing }: { readonly tickMs: number; readonly timing: RaftTiming },
    transport: Transport,
    partitions: QuiescentPartitions,
    catalog: CatalogReports,
  ): NodeHeartbeats {
    return new NodeHeartbeats({
      catalog,
      transport,
      heartbeatTicks: timing.heartbeatTicks,
      silentTicks: timing.electionTicksMin,
      listTicks: Math.ceil(LIST_MS / tickMs),
      led: () => partitions.led(),
      onSilent: (peer, ticks) => partitions.peerSilent(peer, ticks),
      onReceivedAgain: (peer) => partitions.peerLeads(peer),
      onList: (peer, led) => partitions.peerLeads(peer, led),
    });
  }

  constructor(parts: NodeHeartbeatsParts) {
    this.#parts = parts;
    this.#failureDetector = new FailureDetector(parts.silentTicks);
  }

  /** This node no longer leads a group: the next heartbeat has a list, which wakes the quiescent followers. */
  lostLeadership(): void {
    this.#listDue = 0;
  }

  peerUp(peer: string): void {
    this.#failureDetector.up(peer);
    this.#send([peer], HAS_REPORT, this.#encodeReport());
  }

  /** Reports the state of the catalog to all peers now. */
  sendReport(): void {
    this.#send(this.#failureDetector.peers, HAS_REPORT, this.#encodeReport());
  }

  /** The partitions are notified of a closed link separately, so the peer does not count as silent. */
  peerDown(peer: string): void {
    this.#failureDetector.down(peer);
    this.#listMissing.delete(peer);
  }

  /** Any message of a peer shows that it is alive, as a heartbeat does. */
  received(peer: string): void {
    if (this.#failureDetector.received(peer)) this.#parts.onReceivedAgain(peer);
  }

  /** How many of the next ticks send no heartbeat and find no peer silent. */
  get idleTicks(): number {
    const { heartbeatTicks } = this.#parts;
    const { idleTicks, hasPeers } = this.#failureDetector;
    return hasPeers ? Math.min(idleTicks, heartbeatTicks - 1 - (this.#ticks % heartbeatTicks)) : idleTicks;
  }

  tick(): void {
    const { heartbeatTicks, listTicks, onSilent } = this.#parts;
    this.#ticks += 1;
    this.#failureDetector.tick((peer, ticks) => {
      this.#listMissing.add(peer);
      onSilent(peer, ticks);
    });
    if (this.#ticks % heartbeatTicks !== 0 || !this.#failureDetector.hasPeers) return;
    if (this.#ticks < this.#listDue) {
      this.sendReport();
      return;
    }
    this.#listDue = this.#ticks + listTicks;
    this.#send(this.#failureDetector.peers, HAS_LIST, this.#encodeList());
  }

  /** A message under NODE_GROUP. One that cannot be decoded only shows that the peer is alive: the link has checked the
   *  frame, so the message is from another version. */
  receive(from: string, bytes: Uint8Array): void {
    if (!this.#failureDetector.isUp(from)) return;
    this.received(from);
    let heartbeat: Heartbeat;
    try {
      heartbeat = decodeHeartbeat(bytes);
    } catch (error) {
      if (!(error instanceof MalformedBytes)) throw error;
      return;
    }
    this.#parts.catalog.onHeartbeat(from, heartbeat.report);
    if (heartbeat.requestsList) this.#listDue = 0;
    if (heartbeat.led === undefined) return;
    this.#listMissing.delete(from);
    this.#parts.onList(from, heartbeat.led);
  }

  /** @param kind The flag that describes the body. */
  #send(peers: Iterable<string>, kind: number, body: Uint8Array): void {
    const { transport } = this.#parts;
    for (const peer of peers) {
      if (!transport.isUp(peer)) continue;
      const flags = kind + (this.#listMissing.has(peer) ? REQUESTS_LIST : 0);
      transport.send(peer, 'control', NODE_GROUP, [Uint8Array.of(HEARTBEAT, flags), body]);
    }
  }

  #encodeReport(): Uint8Array {
    const { appliedIndex, changedIndex, term, leader = '' } = this.#parts.catalog.report();
    const writer = new ByteWriter(64);
    writer.u53(appliedIndex);
    writer.u53(changedIndex);
    writer.u53(term);
    writer.text(leader);
    return writer.finish();
  }

  #encodeList(): Uint8Array {
    const led = [...this.#parts.led()];
    const writer = new ByteWriter(4 + 12 * led.length);
    writer.u32(led.length);
    for (const { groupId, term } of led) {
      writer.u32(groupId);
      writer.u53(term);
    }
    return writer.finish();
  }
}

interface Heartbeat {
  readonly requestsList: boolean;
  /** The groups that the sender leads; undefined without a list. */
  readonly led: ReadonlyMap<number, number> | undefined;
  readonly report: CatalogReport | undefined;
}

/** @throws MalformedBytes */
function decodeHeartbeat(bytes: Uint8Array): Heartbeat {
  const reader = new ByteReader(bytes);
  const flags = reader.u8() === HEARTBEAT ? reader.u8() : 0;
  const requestsList = (flags & REQUESTS_LIST) !== 0;
  const led = (flags & HAS_LIST) === 0 ? undefined : decodeList(reader);
  return { requestsList, led, report: (flags & HAS_REPORT) === 0 ? undefined : decodeReport(reader) };
}

function decodeReport(reader: ByteReader): CatalogReport {
  const [appliedIndex, changedIndex, term] = [reader.u53(), reader.u53(), reader.u53()];
  return { appliedIndex, changedIndex, term, leader: reader.text() || undefined };
}

function decodeList(reader: ByteReader): ReadonlyMap<number, number> {
  const led = new Map<number, number>();
  for (let left = reader.u32(); left > 0; left -= 1) led.set(reader.u32(), reader.u53());
  reader.expectEnd();
  return led;
}
