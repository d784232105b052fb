/** The banner that says which nodes the page can no longer reach, and what the user can do. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { pageOriginOf } from '../base/url.ts';
import type { ClusterInfo } from '../client/browser.ts';
import { useCluster } from './cluster.ts';
import { refresh } from './query.ts';
import { type Confinement, type Connected, homeOf, outage } from './session.ts';

const REASONS: Readonly<Record<Confinement, string>> = {
  proxy: 'No node announces that address, as with a proxy or a forwarded port, so the page cannot use another node.',
  owner: 'Your login comes from the data directory of this node, so no other node accepts it.',
  loopback: 'The nodes announce loopback addresses, where any program may listen, so your session is not sent there.',
};

export function Reachability({ client, confinement }: Connected): JSX.Element {
  const { value: cluster } = useCluster(client);
  // The node is remembered, because it may come back at another address or leave the cluster.
  const [home] = useState(() => homeOf(client));
  const isLost = outage.value !== undefined;
  useEffect(() => (isLost ? () => void refresh() : undefined), [isLost]);
  const { nodes } = cluster ?? client.cluster;
  const others = nodes.filter(({ id }) => id !== (home ?? cluster?.nodeId));
  const isHomeUp = home === undefined || nodes.some(({ id, isUp }) => id === home && isUp);
  const unreachable = confinement === undefined ? nodes.map(({ id }) => id).join(', ') : location.host;
  return (
    <div role="status">
      {isLost && (
        <p class="alert">
          <span aria-hidden="true">▲ </span>
          This page cannot reach {unreachable}, so its data is stale.{' '}
          {confinement !== undefined && others.length > 0 && `${REASONS[confinement]} `}
          Reconnecting… <Links title="You can try a new login at" nodes={others} />
        </p>
      )}
      {!isLost && !isHomeUp && (
        <p class="alert">
          <span aria-hidden="true">▲ </span>
          Node {home}, which served this page, is down. The page continues through {cluster?.nodeId}, but a reload would
          fail. <Links title="A new tab can log in at" nodes={others.filter(({ isUp }) => isUp)} />
        </p>
      )}
    </div>
  );
}

/** Links to the current screen on other nodes. They open a new tab, so that this one keeps its session. */
function Links({ title, nodes }: { title: string; nodes: ClusterInfo['nodes'] }): JSX.Element | null {
  const links = nodes.flatMap(({ id, url }) => (url === undefined ? [] : [{ id, origin: pageOriginOf(url) }]));
  if (links.length === 0) return null;
  return (
    <>
      {title}:
      {links.map(({ id, origin }) => (
        <span key={id}>
          {' '}
          <a href={`${origin}/console/${location.hash}`} target="_blank" rel="noreferrer">
            {id}
          </a>
        </span>
      ))}
    </>
  );
}
