/** Problems with the placement of replicas. Each is reported only if its remedy would change something. */
import { type Catalog, type CatalogTopic, diskLimit, isInternalName, replicasWanted } from '../../machines/index.ts';
import type { BalanceStatus, NodeBalance, Problem } from '../../protocol/index.ts';

const STALLED_MS = 60_000;
/** Nodes are uneven if their numbers of replicas differ by more than both of these. */
const UNEVEN_REPLICAS = 2;
const UNEVEN_FRACTION = 0.1;
/** The planner evens out replica counts only onto disks whose used fraction is below this. */
const DISK_USE_MAX = 0.6;
const BALANCE = 'run `logdrive cluster balance`';

type Domain = 'zone' | 'machine';

interface Placement {
  readonly topics: readonly CatalogTopic[];
  readonly nodes: ReadonlyMap<string, NodeBalance>;
  /** The nodes to which a balancing run may move replicas. */
  readonly open: readonly NodeBalance[];
}

export function placementProblems(catalog: Catalog, status: BalanceStatus): readonly Problem[] {
  const open = status.nodes.filter(
    ({ node }) => catalog.node(node)?.state === 'member' && !catalog.node(node)?.isDrained,
  );
  const placement = { topics: catalog.topics(), nodes: new Map(status.nodes.map((one) => [one.node, one])), open };
  // A node that does not report its zone or machine might share it with any other.
  const domains = (['zone', 'machine'] as const).filter((domain) => status.nodes.every((node) => node[domain]));
  return [
    ...moveProblems(status),
    ...singleReplicas(placement),
    ...domains.flatMap((domain) => catalogMajority(status.nodes, domain)),
    // Moves that are under way may be the remedy already.
    ...(status.isDone ? [...domains.flatMap((domain) => majorities(placement, domain)), ...uneven(placement)] : []),
  ];
}

function moveProblems({ moves, waitsFor }: BalanceStatus): readonly Problem[] {
  const problems: Problem[] = [];
  const stalled = moves.filter(({ stalledMs = 0 }) => stalledMs >= STALLED_MS);
  if (stalled[0] !== undefined) {
    const { topic, partition, from, to } = stalled[0];
    const node = to ?? from;
    const which = `The move of partition ${partition} of ${topic}${andMore(stalled.length)}`;
    const text = `${which} has not advanced for over a minute: check ${node ?? 'its nodes'}, or run \`logdrive cluster balance --stop\`.`;
    problems.push({ severity: 'warning', kind: 'move-stalled', text, topic, node });
  }
  if (waitsFor !== undefined) {
    problems.push({ severity: 'note', kind: 'moves-waiting', text: `Replicas wait to move. ${waitsFor}` });
  }
  return problems;
}

function singleReplicas({ topics, open }: Placement): readonly Problem[] {
  if (open.length < 3) return [];
  const single = topics.filter(
    (topic) => !isInternalName(topic.name) && replicasWanted(topic.partitions[0]!, topic) === 1,
  );
  const topic = single[0]?.name;
  if (topic === undefined) return [];
  const remedy = `run \`logdrive ${single.length === 1 ? `topic replicas ${topic}` : 'cluster replicas'} 3\``;
  const text = `Topic ${topic}${andMore(single.length)} has one replica, so one lost disk loses records: ${remedy}.`;
  return [{ severity: 'note', kind: 'one-replica', text, topic }];
}

/**
 * Reports a zone or machine whose loss costs the catalog its majority. Every member votes for the catalog. Nothing is
 * reported if there is only one zone or machine, since nobody expects to survive its loss.
 */
function catalogMajority(nodes: readonly NodeBalance[], domain: Domain): readonly Problem[] {
  const sizes = sizesOf(nodes, domain);
  const name = indispensable(sizes, nodes.length);
  if (name === undefined || sizes.size === 1) return [];
  const what = `Without ${domain} ${name}, which has ${sizes.get(name)} of ${nodes.length} nodes, the catalog has no majority`;
  const text = `${what}: spread the nodes evenly over at least three ${domain}s.`;
  return [{ severity: 'note', kind: `catalog-${domain}`, text }];
}

function majorities({ topics, nodes, open }: Placement, domain: Domain): readonly Problem[] {
  const available = [...sizesOf(open, domain).values()];
  if (available.length < 3) return [];
  const isAvoidable = (replicas: number): boolean =>
    available.reduce((sum, size) => sum + Math.min(size, Math.floor((replicas - 1) / 2)), 0) >= replicas;
  const found = topics.flatMap(({ name: topic, partitions }) =>
    partitions.flatMap(({ partition, replicas }) => {
      const name = indispensable(
        sizesOf(
          replicas.flatMap((id) => nodes.get(id) ?? []),
          domain,
        ),
        replicas.length,
      );
      return name !== undefined && isAvoidable(replicas.length) ? [{ topic, partition, name }] : [];
    }),
  );
  if (found[0] === undefined) return [];
  const { topic, partition, name } = found[0];
  const text = `Partition ${partition} of ${topic}${andMore(found.length)} would stop with the loss of one ${domain}, ${name}: ${BALANCE}.`;
  return [{ severity: 'warning', kind: `majority-${domain}`, text, topic }];
}

/** Looks for a replica that could move to the emptiest node of a zone, from a much fuller node. */
function uneven({ topics, nodes, open }: Placement): readonly Problem[] {
  const fullestFirst = open.toSorted((a, b) => b.replicas - a.replicas);
  const emptiest = new Map(fullestFirst.filter(hasRoom).map((node) => [node.zone, node]));
  for (const to of emptiest.values()) {
    const isMuchFuller = ({ replicas }: NodeBalance): boolean =>
      replicas - to.replicas > Math.max(UNEVEN_REPLICAS, UNEVEN_FRACTION * replicas);
    if (!isMuchFuller(fullestFirst[0]!)) continue;
    for (const { replicas } of topics.flatMap(({ partitions }) => partitions)) {
      if (replicas.includes(to.node)) continue;
      const holders = replicas.flatMap((id) => nodes.get(id) ?? []);
      const from = holders.find((holder) => isMuchFuller(holder) && staysApart(holders, holder, to));
      if (from === undefined) continue;
      const text = `Node ${from.node} has ${from.replicas} replicas and ${to.node} has ${to.replicas}: ${remedyFor(to, open)}.`;
      return [{ severity: 'note', kind: 'uneven', text, node: to.node }];
    }
  }
  return [];
}

/** An interrupted `cluster replace` leaves one empty member, next to one that is down or in an even number of nodes. */
function remedyFor(emptiest: NodeBalance, nodes: readonly NodeBalance[]): string {
  const silent = nodes.find(({ bytes }) => bytes === undefined)?.node;
  const isOnlyEmpty = nodes.every((node) => (node.replicas === 0) === (node === emptiest));
  if (!isOnlyEmpty || (silent === undefined && nodes.length % 2 === 1)) return BALANCE;
  const replace = `logdrive cluster replace ${silent ?? 'OLD_NODE'} ${emptiest.node}`;
  return `to finish a replacement, run \`${replace}\`; otherwise ${BALANCE}`;
}

function hasRoom({ bytes, diskFreeBytes, diskTotalBytes = 0 }: NodeBalance): boolean {
  if (bytes === undefined || diskFreeBytes === undefined) return false;
  const capacityBytes = bytes + diskFreeBytes;
  return bytes < diskLimit({ capacityBytes, otherBytes: Math.max(0, diskTotalBytes - capacityBytes) }, DISK_USE_MAX);
}

/** Whether a replica shares no more zones and machines with the others on `to` than on `from`. */
function staysApart(holders: readonly NodeBalance[], from: NodeBalance, to: NodeBalance): boolean {
  const shared = (node: NodeBalance, domain: Domain): number =>
    holders.filter((other) => other !== from && other[domain] === node[domain]).length;
  return shared(to, 'zone') <= shared(from, 'zone') && shared(to, 'machine') <= shared(from, 'machine');
}

/** The number of nodes in each zone, or on each machine. */
function sizesOf(nodes: readonly NodeBalance[], domain: Domain): ReadonlyMap<string, number> {
  const sizes = new Map<string, number>();
  for (const node of nodes) sizes.set(node[domain]!, (sizes.get(node[domain]!) ?? 0) + 1);
  return sizes;
}

/** The zone or machine with several of the voters, without which the others are no majority. */
function indispensable(sizes: ReadonlyMap<string, number>, voters: number): string | undefined {
  for (const [name, size] of sizes) if (size > 1 && 2 * size >= voters) return name;
  return undefined;
}

function andMore(count: number): string {
  return count === 1 ? '' : ` (and ${(count - 1).toLocaleString('en')} more)`;
}
