/**
 * Checks every change of the placement in the catalog (docs/internals/raft.md, "Returning to a node"):
 *
 * - No data moves unasked: each move has a request behind it.
 * - A partition moves to a node only when that has no log of it.
 * - A move ends only when its group has changed its membership.
 * - No log is removed while the newest catalog places its partition on the node.
 */
import {
  CATALOG_GROUP,
  type Catalog,
  type CatalogMove,
  type CatalogPartition,
  isPlacedOn,
  replicasWanted,
} from '../../../src/machines/index.ts';
import { type Invariant, type View, Violation } from '../invariants/view.ts';

export class MoveOracle {
  readonly effects: Record<'replica moved' | 'replica returned' | 'move canceled' | 'third replica dropped', number> = {
    'replica moved': 0,
    'replica returned': 0,
    'move canceled': 0,
    'third replica dropped': 0,
  };
  readonly #view: () => View;
  readonly #hasLog: (node: string, group: number) => boolean;
  readonly #requested = new Set<string>();
  /** The replicas that have left, as "group/node". */
  readonly #left = new Set<string>();
  #isRunRequested = false;
  #last: { readonly catalog: Catalog; readonly index: number } | undefined;

  readonly invariant: Invariant = {
    applied: ({ id }, { index }) => {
      if (id !== CATALOG_GROUP || index <= (this.#last?.index ?? 0)) return;
      const before = this.#last?.catalog;
      const { catalog } = this.#view();
      this.#last = { catalog, index };
      if (before !== undefined) this.#compare(before, catalog);
    },
    removing: (node, groupId) => {
      const placed = this.#last?.catalog.partitionOf(groupId);
      if (placed === undefined || !isPlacedOn(placed, node)) return;
      throw new Violation(`group ${groupId}: ${node} removes its log, and the catalog has ${JSON.stringify(placed)}`);
    },
  };

  constructor(view: () => View, hasLog: (node: string, group: number) => boolean) {
    this.#hasLog = hasLog;
    this.#view = view;
  }

  runRequested(): void {
    this.#isRunRequested = true;
  }

  moveRequested(groupId: number, from: string, to: string): void {
    this.#requested.add(`${groupId} ${from} ${to}`);
  }

  #compare(before: Catalog, after: Catalog): void {
    for (const placed of after.topics().flatMap(({ partitions }) => partitions)) {
      const earlier = before.partitionOf(placed.groupId);
      if (earlier === undefined) continue;
      if ([...earlier.replicas].sort().join() !== [...placed.replicas].sort().join()) this.#ended(earlier);
      const { move } = placed;
      if (move !== undefined && JSON.stringify(move) !== JSON.stringify(earlier.move)) {
        this.#began(after, earlier, placed, move);
      }
    }
  }

  #began(catalog: Catalog, earlier: CatalogPartition, placed: CatalogPartition, { from, to }: CatalogMove): void {
    const { groupId, replicas, formerTargets = [] } = placed;
    const what = `group ${groupId}: a move from ${from} to ${to} begins`;
    if (to !== undefined && !isPlacedOn(earlier, to) && this.#view().groups.get(groupId)?.replicas.has(to)) {
      if (this.#hasLog(to, groupId)) throw new Violation(`${what}, and ${to} still has an old log`);
      // The node never reopened its lost replica. Like a removed one, that may return only with a marker.
      this.#view().lose(to, groupId);
      this.#view().removed(to, groupId);
    }
    if (formerTargets.includes(from!)) {
      this.effects['move canceled'] += 1;
      return;
    }
    const giver = catalog.node(from ?? '');
    const surplus = replicas.length - replicasWanted(placed, catalog.topicOfGroup(groupId)!);
    const isForNumber = from === undefined ? surplus < 0 : to === undefined && surplus > 0;
    const isForRun = this.#isRunRequested && catalog.balance !== undefined;
    const isForNode = giver?.state === 'leaving' || giver?.isEmptied === true;
    if (isForNumber || isForRun || isForNode || this.#requested.has(`${groupId} ${from} ${to}`)) return;
    throw new Violation(`${what}, and nobody has asked for it`);
  }

  #ended({ groupId, move, replicas: before }: CatalogPartition): void {
    if (move === undefined) throw new Violation(`group ${groupId}: its replicas change without a move`);
    const { from, to } = move;
    this.#left.add(`${groupId}/${from}`);
    if (to !== undefined) this.effects[this.#left.has(`${groupId}/${to}`) ? 'replica returned' : 'replica moved'] += 1;
    else if (before.length === 3) this.effects['third replica dropped'] += 1;
    const replicas = [...(this.#view().groups.get(groupId)?.replicas.values() ?? [])];
    const isChanged = (voters: readonly string[]): boolean =>
      (to === undefined || voters.includes(to)) && !voters.includes(from!);
    const isInForce = replicas.some(({ membership }) => membership === undefined || isChanged(membership.voters));
    if (!isInForce)
      throw new Violation(`group ${groupId}: the move from ${from} to ${to} ends before its group has made it`);
  }
}
