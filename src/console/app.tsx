/** The frame around the screens: navigation, connection status, and global keyboard shortcuts. */

import type { JSX } from 'preact';
import { Access } from './access.tsx';
import { closeDialog, DialogHost, openDialog } from './dialog.tsx';
import { Groups } from './groups.tsx';
import { Jump } from './jump.tsx';
import { keysNow, useKeys } from './keys.ts';
import { Login } from './login.tsx';
import { NewToken, newToken } from './new-token.tsx';
import { Nodes } from './nodes.tsx';
import { Outboxes } from './outboxes.tsx';
import { OutcomeNotice } from './outcome.tsx';
import { Overview } from './overview.tsx';
import { usePolled } from './query.ts';
import { Queues } from './queues.tsx';
import { Reachability } from './reachability.tsx';
import { linkTo, route } from './route.ts';
import { Schedules } from './schedules.tsx';
import { type Connected, connection, loginReason, logOut, outage, type Session } from './session.ts';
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
  // The new token comes first, because the first user of a cluster ends the anonymous session that has created it.
  if (newToken.value !== undefined) return <NewToken {...newToken.value} />;
  if (connection.value !== undefined) return <Identified {...connection.value} />;
  if (loginReason.value !== undefined) return <Login reason={loginReason.value} />;
  return <Connecting problem={outage.value} />;
}

function Connecting({ problem }: { problem: string | undefined }): JSX.Element {
  return (
    <main class="alone">
      <p role="status">{problem === undefined ? 'Connecting…' : 'The node is not responding. Retrying…'}</p>
      <Alert text={problem} />
    </main>
  );
}

/** How often the caller's permissions are polled, because they can change while the page is open. */
const CALLER_MS = 5_000;

/** No screen is shown before the permissions are known, because the node would audit its refused requests. */
function Identified(connected: Connected): JSX.Element {
  const { admin } = connected.client;
  const { value: caller, problem } = usePolled(['whoami'], (signal) => admin.whoami({ signal }), CALLER_MS);
  return caller === undefined ? <Connecting problem={problem} /> : <Frame {...connected} caller={caller} />;
}

function Frame({ client, caller, confinement }: Session & Connected): JSX.Element {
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
        <span class="quiet">Times are in {Intl.DateTimeFormat().resolvedOptions().timeZone}</span>
      </nav>
      <main tabIndex={-1} class={outage.value === undefined ? '' : 'stale'}>
        <div class="top">
          <button type="button" onClick={jump}>
            Jump to… <kbd>/</kbd>
          </button>
          <button type="button" class="shortcuts" aria-label="Keyboard shortcuts" onClick={listKeys}>
            <kbd>?</kbd>
          </button>
          <span class="caller" title={caller.name}>
            {caller.name}
          </span>
          {caller.kind !== 'anonymous' && (
            <button type="button" onClick={logOut}>
              Log out
            </button>
          )}
        </div>
        <Reachability client={client} confinement={confinement} />
        <Alert
          text={
            loginReason.value &&
            `The login link was not accepted, so you are still ${caller.name}. ${loginReason.value}`
          }
        />
        {screen === undefined && <Heading title="Page not found" />}
        {screen?.show(now)}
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
