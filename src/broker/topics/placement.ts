/**
 * Places new partitions. The catalog's leader chooses their nodes by zone, machine and load, and writes them into the
 * command.
 *
 * A placement depends on the commands before it, so it waits until they are applied. Creations of topics that wait
 * together are proposed together, and share one round of replication.
 */

import { SerialQueue } from '../../base/serial-queue.ts';
import { type Catalog, type CatalogCommand, COMMAND_TRAITS, chooseReplicas } from '../../machines/index.ts';
import type { AppendOutcome, Partition } from '../../partition/index.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../protocol/index.ts';

type Log = Pick<Partition, 'proposeCommand' | 'isReadyLeader'>;
type CreateTopic = Extract<CatalogCommand, { kind: 'create-topic' }>;

export interface PlacementParts {
  readonly host: { readonly catalog: Catalog };
  isUp(node: string): boolean;
  /** False while the node declines leaderships: its disk is full, or it is shutting down. */
  isWilling(node: string): boolean;
}

/** Creations of topics that follow each other in the queue. */
interface Creations {
  readonly log: Log;
  readonly commands: CreateTopic[];
  /** Resolves with the outcome of each command, once all are known. */
  readonly outcomes: Promise<readonly Promise<AppendOutcome>[]>;
}

/** The load that nodes will have once the proposed commands are applied. A node without an entry keeps its load. */
type Planned = Map<string, ReturnType<Catalog['loadOf']>>;

export class Placement {
  readonly #parts: PlacementParts;
  /** Serializes the commands that drain nodes or depend on which nodes are drained. */
  readonly #queue = new SerialQueue();
  /** The last task in the queue, if it creates topics and has not started. */
  #creations: Creations | undefined;
  #isEnding = false;

  constructor(parts: PlacementParts) {
    this.#parts = parts;
  }

  /** Proposes a command on the catalog's leader. */
  propose(log: Log, command: CatalogCommand): Promise<AppendOutcome> {
    if (command.kind === 'create-topic') return this.#create(log, command);
    const { places, makesRoom } = COMMAND_TRAITS[command.kind];
    if (places !== undefined) return this.#enqueue(() => this.#place(log, command, new Map()));
    const propose = (): Promise<AppendOutcome> => log.proposeCommand(command, makesRoom);
    return command.kind === 'drain-node' ? this.#enqueue(propose) : propose();
  }

  /**
   * Ends the temporary drains with which an old log may end. Below BALANCING_LEVEL, the leader drained the nodes that
   * were down while the catalog placed replicas. A drain that an operator requested has no such mark, and stays.
   */
  tick(log: Log | undefined): void {
    if (log?.isReadyLeader !== true || this.#isEnding || this.#parts.host.catalog.passingDrains.length === 0) return;
    this.#isEnding = true;
    const end = (): Promise<unknown> => Promise.all(endDrains(log, this.#parts.host.catalog.passingDrains));
    void this.#enqueue(end).finally(() => {
      this.#isEnding = false;
    });
  }

  #enqueue<T>(task: () => Promise<T>): Promise<T> {
    this.#creations = undefined;
    return this.#queue.run(task);
  }

  async #create(log: Log, command: CreateTopic): Promise<AppendOutcome> {
    if (this.#creations?.log !== log) {
      const commands: CreateTopic[] = [];
      const outcomes = this.#enqueue(async () => {
        if (this.#creations?.commands === commands) this.#creations = undefined;
        const placed = this.#placeTopics(log, commands);
        await Promise.allSettled(placed);
        return placed;
      });
      this.#creations = { log, commands, outcomes };
    }
    const { commands, outcomes } = this.#creations;
    const at = commands.push(command) - 1;
    return (await outcomes)[at]!;
  }

  #placeTopics(log: Log, commands: readonly CreateTopic[]): Promise<AppendOutcome>[] {
    const planned: Planned = new Map();
    const names = new Set<string>();
    return commands.map((command) => {
      const exists = names.has(command.name) || this.#parts.host.catalog.topic(command.name) !== undefined;
      names.add(command.name);
      // The catalog will refuse a name that exists, so its replicas must not count for the topics after it.
      return this.#place(log, command, exists ? new Map(planned) : planned);
    });
  }

  async #place(log: Log, command: CatalogCommand, planned: Planned): Promise<AppendOutcome> {
    const { makesRoom } = COMMAND_TRAITS[command.kind];
    return log.proposeCommand(this.#withNodes(command, planned), makesRoom);
  }

  /** Adds the chosen nodes to a command, unless the catalog will refuse it anyway, and counts them in `planned`. */
  #withNodes(command: CatalogCommand, planned: Planned): CatalogCommand {
    if (!('partitions' in command)) return command;
    const { host, isUp, isWilling } = this.#parts;
    const { catalog } = host;
    const loadOf = (id: string): ReturnType<Catalog['loadOf']> => planned.get(id) ?? catalog.loadOf(id);
    const candidates = catalog.nodes
      .filter(({ state }) => state === 'member')
      .map(({ id, zone, machine, isDrained, isEmptied }) => {
        const reluctance = isEmptied ? 4 : isDrained ? 3 : !isUp(id) ? 2 : isWilling(id) ? 0 : 1;
        return { id, zone, machine, reluctance, ...loadOf(id) };
      });
    const present = command.kind === 'set-partitions' ? (catalog.topic(command.name)?.partitions.length ?? 0) : 0;
    const { partitions, replicas } = command;
    const isPossible = partitions <= PARTITIONS_PER_TOPIC_MAX && replicas >= 1 && replicas <= candidates.length;
    if (!isPossible) return command;
    const fit = candidates.filter(({ reluctance }) => reluctance === 0).map(({ id }) => id);
    const nodes = chooseReplicas(candidates, partitions - present, replicas).map((chosen, at) => {
      // A request can order the chosen nodes. The first node is the preferred leader, so it must be fit to lead.
      const order = command.nodes?.[at] ?? [];
      const isUsable = fit.includes(order[0] ?? '') && order.every((id) => chosen.includes(id));
      return isUsable ? [...new Set([...order, ...chosen])] : chosen;
    });
    for (const chosen of nodes) {
      for (const id of chosen) {
        const load = loadOf(id);
        planned.set(id, { replicas: load.replicas + 1, leaders: load.leaders + (id === chosen[0] ? 1 : 0) });
      }
    }
    return { ...command, nodes };
  }
}

function endDrains(log: Log, nodes: readonly string[]): Promise<AppendOutcome>[] {
  const end = (id: string): CatalogCommand => ({ kind: 'drain-node', id, isDrained: false });
  return nodes.map((id) => log.proposeCommand(end(id), true));
}
