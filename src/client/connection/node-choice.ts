/** The order in which a client tries its addresses. The first rule that tells two of them apart decides. */
import type { NodeInfo } from '../../protocol/index.ts';

export interface NodePreference {
  /** Node id; undefined: no preference. */
  readonly node?: string | undefined;
  /** While the connection to `node` opens, a connected node may forward the first attempt. */
  readonly mayForward?: boolean;
  /** The nodes to use if `node` is absent or unavailable. Those in the client's zone come first. */
  readonly oneOf?: readonly string[] | undefined;
  /** The node that wins among equally good ones. */
  readonly preferred?: string | undefined;
  /** Use this node only if there is no other. */
  readonly avoid?: string | undefined;
  /** The last node knew no leader, so an unready one is as good as any. */
  readonly isLeaderless?: boolean;
  /** No caller waits: failed nodes are not tried before their full delay is over. */
  readonly isBackground?: boolean;
  /** The client's random order of the given servers counts more than `preferred` and than an open connection. */
  readonly isSpread?: boolean;
}

/** What is known of one address. */
export interface Candidate {
  /** Undefined until a node has answered there, or has announced the address. */
  readonly nodeId: string | undefined;
  readonly node: NodeInfo | undefined;
  readonly isConnected: boolean;
  /** Whether its node has reported that it has lost contact with the cluster. */
  readonly isUnready: boolean;
  /** Its place in the client's random order, from 0 to 1, if subscriptions may spread to it. */
  readonly lot: number | undefined;
}

/** True wins over false, and a higher number over a lower one. */
type Rule = (candidate: Candidate, preference: NodePreference, zone: string | undefined) => boolean | number;

const isNotAvoided: Rule = ({ nodeId }, { avoid }) => nodeId === undefined || nodeId !== avoid;
/** A node that is cut off still serves the partitions that only it stores. */
const canServe: Rule = ({ isUnready, nodeId }, { oneOf, isLeaderless }) =>
  !isUnready || isLeaderless === true || (oneOf?.length === 1 && oneOf[0] === nodeId);
const isRequested: Rule = ({ nodeId }, { node }) => nodeId !== undefined && nodeId === node;
const mayHaveReplica: Rule = ({ nodeId, lot }, { oneOf }) =>
  nodeId === undefined ? lot !== undefined : oneOf?.includes(nodeId) === true;
const isInOwnZone: Rule = ({ node }, { oneOf }, zone) => Boolean(oneOf && zone && node?.isUp && node.zone === zone);
const hasHigherLot: Rule = ({ lot }) => lot ?? -1;
const isConnected: Rule = (candidate) => candidate.isConnected;
const isUp: Rule = ({ node }) => node?.isUp !== false;
const isPreferred: Rule = ({ nodeId }, { preferred }) => nodeId !== undefined && nodeId === preferred;

const RULES: readonly Rule[] = [
  isNotAvoided,
  canServe,
  isRequested,
  mayHaveReplica,
  isInOwnZone,
  hasHigherLot,
  isConnected,
  isUp,
  isPreferred,
];

/** Sorts the candidates in place, the best first. Equal ones keep their order. */
export function rank<T extends Candidate>(candidates: T[], preference: NodePreference, zone: string | undefined): T[] {
  return candidates.sort((a, b) => {
    for (const rule of RULES) {
      const difference = Number(rule(b, preference, zone)) - Number(rule(a, preference, zone));
      if (difference !== 0) return difference;
    }
    return 0;
  });
}
