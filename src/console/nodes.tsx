/** The Nodes screen: each node with its health checks, resources and certificate. */

import type { JSX } from 'preact';
import { describeLag } from '../base/replica-text.ts';
import type { BalanceStatus, ClusterInfo, Overview, ReplicaLagList } from '../client/browser.ts';
import { BalanceActions, Moves } from './balance.tsx';
import { useCluster } from './cluster.ts';
import { count, counted, dateTime, duration, short, size } from './format.ts';
import { failedAppends, NodeStatus } from './node-status.tsx';
import { StopActions } from './node-stop.tsx';
import { useOverview } from './overview.tsx';
import { usePolled } from './query.ts';
import { useReplicaLag } from './replica-lag.ts';
import { maySeeAll } from './rights.ts';
import type { Session } from './session.ts';
import { Alert, Facts, Heading } from './ui.tsx';

const AGAIN_MS = 5_000;
const WHILE_MOVING_MS = 1_000;

export function Nodes(now: Session): JSX.Element {
  const { client, caller } = now;
  const cluster = useCluster(client);
  const overview = useOverview(now, 1, AGAIN_MS);
  const balance = usePolled(
    ['balance', maySeeAll(caller)],
    async (signal) => (maySeeAll(caller) ? await client.admin.describeBalance({ signal }) : undefined),
    (status) => (status?.isDone === false ? WHILE_MOVING_MS : AGAIN_MS),
  );
  const lag = useReplicaLag(now);
  const status = balance.value;
  const problem = cluster.problem ?? overview.problem ?? balance.problem;
  const { clusterId, featureLevel, catalogLeader } = cluster.value ?? {};
  const { nodes } = cluster.value ?? client.cluster;
  return (
    <>
      <Heading title="Nodes">
        {cluster.value && cluster.problem === undefined && (
          <p class="quiet">
            Cluster {clusterId}, feature level {featureLevel}, catalog leader {catalogLeader ?? 'none'}
          </p>
        )}
        {status && caller.admin === true && <BalanceActions client={client} status={status} />}
      </Heading>
      <Alert text={problem} />
      {status?.isDone === false && <Moves status={status} problem={balance.problem} />}
      {!maySeeAll(caller) && <p class="quiet">Health checks and metrics require the “monitor” permission.</p>}
      <div class={problem === undefined ? 'cards wide' : 'cards wide stale'}>
        {nodes.map((node) => (
          <NodeCard
            key={node.id}
            node={node}
            overview={overview.value}
            load={status?.nodes.find((one) => one.node === node.id)}
            lag={lag?.nodes.find((one) => one.node === node.id)}
            isStale={cluster.problem !== undefined}
            actions={<StopActions {...now} node={node} />}
          />
        ))}
      </div>
    </>
  );
}

interface NodeCardProps {
  readonly node: ClusterInfo['nodes'][number];
  readonly overview: Overview | undefined;
  readonly load: BalanceStatus['nodes'][number] | undefined;
  readonly lag: ReplicaLagList['nodes'][number] | undefined;
  readonly isStale: boolean;
  readonly actions: JSX.Element;
}

function NodeCard({ node, overview, load, lag, isStale, actions }: NodeCardProps): JSX.Element {
  const facts = overview?.nodes.find((one) => one.node === node.id);
  const { diskFreeBytes: free, diskTotalBytes: total, certificateExpiresAtMs: expiry, series = {} } = facts ?? {};
  const isKnown = facts !== undefined && facts.missing === undefined;
  const { residentBytes = [], processorShare = [], connections = [] } = series;
  const latest = (values: readonly (number | null)[], format: (value: number) => string): string => {
    const value = values.at(-1);
    return value == null ? '–' : format(value);
  };
  return (
    <section class="card">
      <h2>
        {node.id}{' '}
        <NodeStatus
          node={node}
          overview={overview}
          isStale={isStale}
          label={node.isEmptied && node.state === 'drained' ? 'emptied' : node.state}
        />
      </h2>
      <Facts
        rows={[
          ['Version', node.version ?? '–'],
          ['Client address', node.url ?? '–'],
          ['Peer address', node.peerAddress],
          ['Zone', load?.zone ?? node.zone ?? '–'],
          ['Machine', load?.machine ?? node.machine ?? '–'],
          ['Replicas', load === undefined ? '–' : count(load.replicas)],
          ['Stored', load?.bytes == null ? '–' : size(load.bytes)],
          ['Leader of', counted(node.partitionsLed, 'partition')],
          ['Lag', lag === undefined ? '–' : describeLag(lag)],
          ['Failed appends', failedAppends(facts)],
          ['Disk', free == null || total == null ? '–' : `${size(free)} of ${size(total)} free`],
          ['Memory', latest(residentBytes, size)],
          ['CPU', latest(processorShare, (share) => `${short(100 * share)} % of a core`)],
          ['Connections', latest(connections, short)],
          ['Certificate expiry', expiry == null ? (isKnown ? 'none' : '–') : dateTime(expiry)],
          ...Object.entries(facts?.roundTripMs ?? {}).map(
            ([peer, ms]) => [`Round trip to ${peer}`, duration(ms)] as const,
          ),
        ]}
      />
      {actions}
      <ul class="problems">
        {facts?.checks.map(({ name, isOk, detail }) => (
          <li key={name}>
            <span class={isOk ? 'good' : 'bad'} role="img" aria-label={isOk ? 'passed' : 'failed'}>
              {isOk ? '●' : '✖'}
            </span>{' '}
            {name}: <span class="quiet">{detail}</span>
          </li>
        ))}
      </ul>
    </section>
  );
}
