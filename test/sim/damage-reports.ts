/**
 * Checks the log lines of nodes about damage, lost logs and stopped partitions. Without a fault that explains them they
 * are violations. It also acts as the operator who attends to a stopped partition (docs/troubleshooting.md).
 */
import { CATALOG_GROUP } from '../../src/machines/catalog/catalog.ts';
import { isPlacedOn } from '../../src/machines/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { isStorageError } from '../../storage/index.ts';
import type { Harm } from './faults/harm.ts';
import { groupFiles, isMarked, isWitnessed, loseLog, loseReplica } from './faults/log-files.ts';
import { type View, Violation } from './invariants/view.ts';
import type { SimCluster } from './world/cluster.ts';
import type { LogLine } from './world/process.ts';

/** Time until the operator restarts a node with a stopped partition, ms. */
const OPERATOR_MS = 400;
const LOST = 'the log of a replica is lost: it has no vote until it has rejoined';
const DAMAGED = 'stored entries are damaged: they are repaired from other replicas';
const STOPPED = 'a partition is stopped on this node; other partitions continue';
const ARCHIVING_FAILED = 'archiving failed; retrying';
const BROKEN = ['a delivery failed unexpectedly', 'a partition failed while it was being closed'];

interface AlarmFields {
  readonly group: number;
  readonly err: Error;
}

export interface DamageReportsParts {
  readonly cluster: SimCluster;
  readonly harm: Harm;
  readonly view: View;
  fail(violation: Violation): void;
}

export class DamageReports {
  readonly #parts: DamageReportsParts;
  /** Partitions that a node has stopped because of damage whose extent recovery cannot know. */
  readonly #stopped = new Set<string>();

  constructor(parts: DamageReportsParts) {
    this.#parts = parts;
  }

  /** Groups that this node has stopped because of unrepaired damage. */
  lost(node: string): readonly number[] {
    return this.#parts.harm.damagedGroups(node).filter((id) => this.#stopped.has(`${node}/${id}`));
  }

  /** A node reports a missing log only when it opens that log, which it never does if the replica has moved away. */
  forgetMoved(): void {
    const { cluster, view } = this.#parts;
    for (const { id, replicas } of view.groups.values()) {
      const placed = view.catalog.partitionOf(id);
      if (placed === undefined) continue;
      for (const node of replicas.keys())
        if (!isPlacedOn(placed, node) && groupFiles(cluster.node(node), [id]).length === 0) view.lose(node, id);
    }
  }

  check(node: string, { level, message, fields }: LogLine): void {
    // The archiver reports a failed assertion at this level.
    if (message === ARCHIVING_FAILED && level === 'error')
      this.#parts.fail(new Violation(`${node}: ${message}: ${JSON.stringify(fields)}`));
    if (message === STOPPED) this.#partitionStopped(node, fields as AlarmFields);
    if (BROKEN.includes(message))
      this.#parts.fail(new Violation(`${node}: ${message}: ${(fields as AlarmFields).err}`));
    if (message === DAMAGED) this.#damageFound(node, fields);
    if (message === LOST) this.#logLost(node, fields as AlarmFields);
  }

  /** A crash leaves at most a torn end, which is never reported as damage. So only a disk fault explains it. */
  #damageFound(node: string, found: object): void {
    const { cluster, fail } = this.#parts;
    const { isDamaged, hasLostFlushedData } = cluster.node(node).faults;
    if (!isDamaged && !hasLostFlushedData)
      fail(new Violation(`${node} reports damage without a disk fault: ${JSON.stringify(found)}`));
  }

  /**
   * A replica is rebuilt without a vote, because its durable data is invalid. Only a disk fault or a forged entry
   * explains it.
   */
  #logLost(node: string, { group, err }: AlarmFields): void {
    const { cluster, view, fail } = this.#parts;
    const { isDamaged, hasLostFlushedData } = cluster.node(node).faults;
    const hadForgedEntry = view.hadForgedEntry(node, group);
    if (hadForgedEntry) view.forgeries.rebuilt += 1;
    if (isDamaged || hasLostFlushedData || hadForgedEntry) view.lose(node, group);
    else fail(new Violation(`${node} lost the log of group ${group} without a fault: ${err}`));
  }

  /** A node continues without one of its partitions and reports that. */
  #partitionStopped(node: string, { group, err }: AlarmFields): void {
    const { cluster, fail } = this.#parts;
    const { faults, configured } = cluster.node(node);
    if (isStorageError(err, 'IO') && faults.mayFail) {
      cluster.node(node).process?.in(OPERATOR_MS / 2, 'client', () => this.#expectForwarding(node, group));
      this.#restart(node, () => this.#removeUnreadable(node, group, err.file));
    } else if (
      isStorageError(err, 'CORRUPT') &&
      faults.mayLackData &&
      group === CATALOG_GROUP &&
      configured.length === 1
    ) {
      // Without its catalog, a node that was started alone knows of no other replica.
      this.#restart(node, () => {
        cluster.node(node).configured = [...cluster.peers.ids];
      });
    } else if (isStorageError(err, 'CORRUPT') && (faults.isDamaged || faults.hasLostFlushedData)) {
      this.#stopped.add(`${node}/${group}`);
    } else fail(new Violation(`${node} stopped group ${group} without a fault: ${err}`));
  }

  /** A restart does not help against an unreadable sector. The operator removes its file, its log or its replica. */
  #removeUnreadable(id: string, group: number, file: string | undefined): void {
    const node = this.#parts.cluster.node(id);
    const { disk, crashes } = node;
    if (file === undefined || !disk.files().includes(file) || disk.isReadable(file)) return;
    disk.lose(file);
    const extent = (['file', 'log', 'replica'] as const)[crashes.length % 3];
    if (extent === 'file' || !isWitnessed(node, group)) return;
    (extent === 'log' ? loseLog : loseReplica)(node, group);
    // A marked replica has no vote already, so it gets an empty log without another report.
    if (isMarked(node, group)) this.#parts.view.lose(id, group);
  }

  /** A node with links to all its peers forwards the reads of its stopped replica. */
  #expectForwarding(node: string, group: number): void {
    const { cluster, view, harm, fail } = this.#parts;
    const { catalog } = view;
    const [topic, placed] = [catalog.topicOfGroup(group), catalog.partitionOf(group)];
    if (topic === undefined || placed === undefined) return;
    const isLinked = (): boolean => cluster.peers.node(node)?.list.every(({ isUp }) => isUp) === true;
    if (`${harm.damagedNodes(group)}` !== node || placed.founders !== undefined || !isLinked()) return;
    const where = { topic: { id: topic.id }, partition: placed.partition, start: { kind: 'earliest' } } as const;
    cluster
      .node(node)
      .broker?.api.read({ ...where, bytesMax: 1, waitMs: 0, level: 'any' })
      .catch((error: unknown) => {
        if (!LogError.is(error)) throw error;
        if (error.code === 'STORAGE_CORRUPT' && isLinked()) fail(new Violation(`${node} forwards no read: ${error}`));
      });
  }

  #restart(node: string, whileDown: () => void): void {
    const { cluster } = this.#parts;
    cluster.scheduler.in(OPERATOR_MS, 'world', undefined, () => {
      cluster.restart(node, 'kill', 10);
      whileDown();
    });
  }
}
