/** The Overview screen: the cluster's health, problems and load. */

import type { JSX } from 'preact';
import type { ClusterInfo, Overview as OverviewAnswer } from '../client/browser.ts';
import { Chart } from './chart.tsx';
import { useCluster } from './cluster.ts';
import { count, counted, duration, rate, short, size } from './format.ts';
import { failedAppends, NodeStatus } from './node-status.tsx';
import { type Polled, usePolled } from './query.ts';
import { maySeeAll } from './rights.ts';
import { linkTo } from './route.ts';
import { merged } from './series.ts';
import type { Session } from './session.ts';
import { Table } from './table.tsx';
import { Alert, Facts, Heading } from './ui.tsx';

type Problem = OverviewAnswer['problems'][number];

const STATE_MS = 5_000;
const CHARTS_MS = 30_000;
const POINTS = 360;
const POINT_MS = 10_000;
const SIGNS = { error: '✖', warning: '▲', note: '○' } as const;

export function useOverview({ client, caller }: Session, points: number, everyMs: number): Polled<OverviewAnswer> {
  const isAllowed = maySeeAll(caller);
  return usePolled(
    ['overview', points, isAllowed],
    async (signal) => (isAllowed ? await client.admin.overview({ points, signal }) : NOTHING),
    everyMs,
  );
}

const NOTHING: OverviewAnswer = { problems: [], nodes: [], topics: [], queues: [] };

export function Overview(now: Session): JSX.Element {
  const { client, caller } = now;
  const cluster = useCluster(client);
  const state = useOverview(now, 0, STATE_MS);
  const history = useOverview(now, POINTS, CHARTS_MS);
  const charts = history.value?.nodes ?? [];
  const { problems = [], topics } = state.value ?? {};
  const isWhole = maySeeAll(caller);
  const isStale = cluster.problem !== undefined;
  return (
    <>
      <Heading title="Overview">
        {cluster.value && !isStale && (
          <Health
            cluster={cluster.value}
            problems={isWhole ? state.value?.problems : undefined}
            isUnchecked={state.problem !== undefined}
          />
        )}
      </Heading>
      <Alert text={cluster.problem ?? state.problem} />
      {!isWhole && <p class="quiet">Problems, charts and rates require the “monitor” permission.</p>}
      {isWhole && state.value !== undefined && <Attention problems={problems} />}
      <div class={state.problem === undefined ? 'cards' : 'cards stale'}>
        {/* The client has known the nodes since it connected, so the cards need not wait for the poll. */}
        {(cluster.value ?? client.cluster).nodes.map((node) => (
          <NodeCard key={node.id} node={node} overview={state.value} isStale={isStale} />
        ))}
      </div>
      {isWhole && (
        <>
          <div class="cards wide">
            <Chart
              title="Append throughput"
              values={merged(charts, 'appendedBytesPerSecond', (a, b) => a + b)}
              stepMs={POINT_MS}
              minutes={60}
              problem={history.problem}
              format={rate}
            />
            <Chart
              title="Append latency, p99 ms"
              values={merged(charts, 'appendP99Ms', Math.max)}
              stepMs={POINT_MS}
              minutes={60}
              problem={history.problem}
              format={short}
            />
          </div>
          <Table
            label="Busiest topics"
            rowKey={({ topic }) => topic}
            problem={state.problem}
            rows={topics}
            empty="There are no topics yet. Create one under Topics."
            columns={[
              { title: 'Topic', cell: ({ topic }) => <a href={linkTo(['topics', topic])}>{topic}</a> },
              { title: 'Records/s', cell: (row) => short(row.recordsPerSecond), isNumber: true },
              { title: 'Throughput', cell: (row) => rate(row.bytesPerSecond), isNumber: true },
              { title: 'Size', cell: (row) => size(row.storedBytes), isNumber: true },
              { title: 'On disk', cell: (row) => size(row.diskBytes ?? row.storedBytes), isNumber: true },
              {
                title: 'Highest lag',
                cell: ({ furthest }) => (furthest ? `${count(furthest.records)} (${furthest.group})` : '–'),
              },
            ]}
          />
        </>
      )}
    </>
  );
}

interface HealthProps {
  readonly cluster: ClusterInfo;
  /** The cluster's problems. Undefined while they load, or if the caller may not see them. */
  readonly problems: readonly Problem[] | undefined;
  /** Whether the last request for the problems has failed. */
  readonly isUnchecked: boolean;
}

function Health({ cluster, problems, isUnchecked }: HealthProps): JSX.Element {
  const up = cluster.nodes.filter(({ isUp }) => isUp).length;
  const isWhole = up === cluster.nodes.length && cluster.catalogLeader !== undefined;
  const worst = (['error', 'warning'] as const).find((severity) => problems?.some((one) => one.severity === severity));
  const state = worst === 'error' || !isWhole ? 'bad' : worst === undefined && !isUnchecked ? 'good' : 'fair';
  const all = up === 1 ? 'The node is up' : `All ${counted(up, 'node')} are up`;
  const nodes = isWhole ? all : `${up} of ${counted(cluster.nodes.length, 'node')} are up`;
  const rest = {
    bad: ', and there are errors.',
    fair: ', and there are warnings.',
    good: problems === undefined || problems.length > 0 ? '.' : ', and there are no problems.',
  };
  return (
    <p class={`health ${state}`} role="status">
      <span aria-hidden="true">{state === 'good' ? '●' : state === 'fair' ? '▲' : '✖'} </span>
      {nodes}
      {isUnchecked ? ', and the problems are unknown.' : rest[state]}
    </p>
  );
}

function Attention({ problems }: { problems: readonly Problem[] }): JSX.Element | null {
  if (problems.length === 0) return null;
  return (
    <section class="card">
      <h2>Needs attention</h2>
      <ul class="problems">
        {problems.map((problem) => {
          const { severity, text } = problem;
          const remedy = remedyOf(problem);
          return (
            <li key={text}>
              <span class={severity} role="img" aria-label={severity}>
                {SIGNS[severity]}
              </span>{' '}
              {text} {remedy && <a href={linkTo(remedy.path)}>{remedy.title}</a>}
            </li>
          );
        })}
      </ul>
    </section>
  );
}

/** The screen on which an operator can investigate a problem. */
function remedyOf({
  topic,
  queue,
  group,
  node,
  schedule,
}: Problem): { title: string; path: readonly string[] } | undefined {
  if (queue !== undefined && topic !== undefined) return { title: 'View queue', path: ['queues', topic, queue] };
  if (schedule !== undefined) return { title: 'View schedules', path: ['schedules'] };
  if (group !== undefined) return { title: 'View group', path: ['groups', group] };
  if (topic !== undefined) return { title: 'View partitions', path: ['topics', topic, 'partitions'] };
  return node === undefined ? undefined : { title: 'View nodes', path: ['nodes'] };
}

interface NodeCardProps {
  readonly node: ClusterInfo['nodes'][number];
  readonly overview: OverviewAnswer | undefined;
  readonly isStale: boolean;
}

function NodeCard({ node, overview, isStale }: NodeCardProps): JSX.Element {
  const all = overview?.nodes ?? [];
  const facts = all.find((one) => one.node === node.id);
  const { diskFreeBytes: free, diskTotalBytes: total } = facts ?? {};
  const trips = all.flatMap(({ roundTripMs }) => roundTripMs[node.id] ?? []);
  return (
    <section class="card">
      <h2>
        {node.id} <NodeStatus node={node} overview={overview} isStale={isStale} label="up" />
      </h2>
      <Facts
        rows={[
          ['Leader of', counted(node.partitionsLed, 'partition')],
          ['Failed appends', failedAppends(facts)],
          ['Disk', free === undefined || total === undefined ? '–' : `${Math.round((100 * free) / total)} % free`],
          ['Round trip', trips.length === 0 || !node.isUp ? '–' : duration(Math.max(...trips))],
        ]}
      />
    </section>
  );
}
