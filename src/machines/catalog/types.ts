/** The types of the catalog: nodes, topics, replicas and the outcomes of commands. */
import type { Compaction, MirrorMark, QueueSettings, Retention } from '../../protocol/index.ts';

export interface CatalogNode {
  readonly id: string;
  /** Identifies the node together with its id. A known id with a new disk is refused, because its votes are lost. */
  readonly diskUuid: string;
}

/** The cluster's first command; it names the cluster and its founding members. */
export interface BootstrapCommand {
  readonly kind: 'birth';
  readonly clusterId: string;
  readonly nodes: readonly CatalogNode[];
}

/** Sent to founding members, so that each one writes the same first entry. */
export interface BootstrapCall {
  readonly birth: BootstrapCommand;
  readonly bornAtMs: number;
}

export interface CatalogPartition {
  readonly partition: number;
  readonly groupId: number;
  /** The first is the preferred leader. */
  readonly replicas: readonly string[];
  /** The first replicas, once others have replaced them: the membership at the start of the log. */
  readonly founders?: readonly string[];
  /** The offset of the first record; absent: 0. A restored partition continues the offsets of the saved one. */
  readonly firstOffset?: number;
  /** A restored partition: only markers of streams from there on count, as in the saved one. Absent: all count. */
  readonly streamsFrom?: number;
  /** The replica on `from` goes, and one on `to` comes in its place; without `to`, one replica less is left, and
   *  without `from`, there is one more. When `from` is a former target alone, the replicas stay, and it lets go. */
  readonly move?: { readonly from?: string | undefined; readonly to?: string | undefined } | undefined;
  /** Nodes the move was to end at until they had to leave themselves. They may be voters by now, and so keep their
   *  replica until the move is done. */
  readonly formerTargets?: readonly string[] | undefined;
}

export interface CatalogTopic {
  /** Index of the catalog entry that made it: never reused, so a topic that is deleted and created again has a new
   *  id. */
  readonly id: number;
  readonly name: string;
  readonly partitions: readonly CatalogPartition[];
  /** The intended number of replicas of each partition; absent: the number at its creation. */
  readonly replicas?: number | undefined;
  readonly retention: Retention;
  readonly compaction: Compaction | undefined;
  /** The records of one key are a stream. */
  readonly streams?: true | undefined;
  /** It had no streams at first: they begin at an entry in the log of each partition. All logs have it once `streams`
   *  is set. */
  readonly wasSwitched?: true | undefined;
  /** Its work queues. Absent: it has none. */
  readonly queues?: readonly CatalogQueue[] | undefined;
  /** Absent: it never was a copy. See mirrorOf(). */
  readonly mirror?: MirrorMark | undefined;
}

export interface CatalogQueue extends QueueSettings {
  /** Partitions that the topic had when the queue began: it reads later ones from their first record. */
  readonly partitions: number;
  /** Where it began in each of them, if it was restored. */
  readonly firstOffsets?: readonly number[] | undefined;
  /** When `expiresAfterMs` was last changed, in ms since the epoch. Needs EXPIRY_START_LEVEL. */
  readonly expirySetAtMs?: number | undefined;
}

export type CatalogOutcome =
  | 'done'
  | 'exists'
  | 'not-found'
  | 'too-many'
  | 'invalid'
  /** Dead letters would come back to the topic that they left. */
  | 'cycle'
  /** The leader did not append the command: its queue no longer has the version that the caller read. */
  | 'changed'
  /** Another node is coming or going. */
  | 'busy'
  /** A node of that id was removed. */
  | 'used-up'
  /** No node would be left. */
  | 'last';
