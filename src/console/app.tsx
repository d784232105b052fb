/** The frame around the screens: navigation, connection status, and global keyboard shortcuts. */

import type { JSX } from 'preact';
import type { CallerInfo } from '../client/browser.ts';
import { Access } from './access.tsx';
import { closeDialog, DialogHost, openDialog } from './dialog.tsx';
import { zone } from './format.ts';
import { Groups } from './groups.tsx';
import { Jump } from './jump.tsx';
import { keysNow, useKeys } from './keys.ts';
import { Login } from './login.tsx';
import { Nodes } from './nodes.tsx';
import { Outboxes } from './outboxes.tsx';
import { OutcomeNotice } from './outcome.tsx';
import { Overview } from './overview.tsx';
import { usePolled } from './query.ts';
import { Queues } from './queues.tsx';
import { linkTo, route } from './route.ts';
import { Schedules } from './schedules.tsx';
import { connection, loginReason, logOut, lostAtMs, type Session } from './session.ts';
import { Topics } from './topics.tsx';
import { Alert, Heading } from './ui.tsx';

interface Screen {
  readonly title: string;
  /** The first segment of the screen's route. It is empty for the overview. */
  readonly at: string;
  readonly show: (session: Session) => JSX.Element;
}

const SCREENS: readonly Screen[] = [
  { title: 'Overview', at: '', show: (now) => <Overview {...now} /> },
  { title: 'Topics', at: 'topics', show: (now) => <Topics {...now} /> },
  { title: 'Groups', at: 'groups', show: (now) => <Groups {...now} /> },
  { title: 'Queues', at: 'queues', show: (now) => <Queues {...now} /> },
  { title: 'Schedules', at: 'schedules', show: (now) => <Schedules {...now} /> },
  { title: 'Outboxes', at: 'outboxes', show: (now) => <Outboxes {...now} /> },
  { title: 'Nodes', at: 'nodes', show: (now) => <Nodes {...now} /> },
  { title: 'Access', at: 'access', show: (now) => <Access {...now} /> },
];

export function App(): JSX.Element {
  const client = connection.value;
  if (client !== undefined) return <Frame client={client} />;
  if (loginReason.value !== undefined) return <Login reason={loginReason.value} />;
  return (
    <main class="alone">
      <p role="status">{lostAtMs.value === undefined ? 'Connecting…' : 'The node is not responding. Retrying…'}</p>
    </main>
  );
}

/** How often the caller's permissions are polled, because they can change while the page is open. */
const CALLER_MS = 10_000;
/** The caller that the overview assumes until the permissions are known. The node enforces the real ones. */
const NOT_KNOWN_YET: CallerInfo = { name: '', kind: 'anonymous', monitor: true };

function Frame({ client }: Pick<Session, 'client'>): JSX.Element {
  const asked = usePolled(['whoami'], (signal) => client.admin.whoami({ signal }), CALLER_MS);
  const { value: caller = NOT_KNOWN_YET } = asked;
  const now = { client, caller };
  const jump = (): void => openDialog('Jump to', <Jump {...now} screens={SCREENS} />);
  const listKeys = (): void => openDialog('Keyboard shortcuts', <Shortcuts />);
  const [at = ''] = route.value.path;
  const screen = SCREENS.find((one) => one.at === at);
  useKeys([
    { key: '/', what: 'jump to a screen, topic, group or queue', run: jump },
    { key: '?', what: 'list the shortcuts', run: listKeys },
  ]);
  return (
    <>
      <nav class="screens" aria-label="Screens">
        <strong>logdrive</strong>
        {SCREENS.map((one) => (
          <a key={one.at} href={linkTo([one.at].filter(Boolean))} aria-current={one === screen ? 'page' : undefined}>
            {one.title}
          </a>
        ))}
        <span class="quiet">Times are in UTC{zone()}</span>
      </nav>
      <main tabIndex={-1} class={lostAtMs.value === undefined ? '' : 'stale'}>
        <div class="top">
          <button type="button" onClick={jump}>
            Jump to… <kbd>/</kbd>
          </button>
          <button type="button" class="shortcuts" aria-label="Keyboard shortcuts" onClick={listKeys}>
            <kbd>?</kbd>
          </button>
          <span>{caller.name}</span>
          {caller.kind !== 'anonymous' && (
            <button type="button" onClick={logOut}>
              Log out
            </button>
          )}
        </div>
        <Connection client={client} />
        {screen === undefined && <Heading title="Page not found" />}
        {(at === '' || asked.value !== undefined) && screen?.show(now)}
        {asked.value === undefined && <Alert text={asked.problem} />}
      </main>
      <OutcomeNotice />
      <DialogHost />
    </>
  );
}

function Shortcuts(): JSX.Element {
  return (
    <>
      <dl class="facts">
        {keysNow().map(({ key, what }) => (
          <div key={key}>
            <dt>
              <kbd>{key === ' ' ? 'space' : key}</kbd>
            </dt>
            <dd>{what}</dd>
          </div>
        ))}
      </dl>
      <button type="button" onClick={closeDialog}>
        Close
      </button>
    </>
  );
}

/** Warns that the data is stale while the node is unreachable, and links to the same page on the other nodes. */
function Connection({ client }: Pick<Session, 'client'>): JSX.Element {
  const others = client.cluster.nodes.flatMap(({ id, url }) => {
    const console = url === undefined ? undefined : new URL('/console/', url.replace(/^ws/, 'http'));
    return console === undefined || console.host === location.host
      ? []
      : [{ id, href: `${console.href}${location.hash}` }];
  });
  return (
    <div role="status">
      {lostAtMs.value !== undefined && (
        <p class="alert">
          <span aria-hidden="true">▲ </span>
          This node is not responding, so the data is stale. Reconnecting…{' '}
          {others.length > 0 && 'Open the console on another node: '}
          {others.map(({ id, href }) => (
            <a key={id} href={href}>
              {id}{' '}
            </a>
          ))}
        </p>
      )}
    </div>
  );
}
