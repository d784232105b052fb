/** The Access screen: users with their tokens, token issuers, and the audit log. */

import type { JSX } from 'preact';
import { useEffect, useMemo } from 'preact/hooks';
import { textIn } from '../base/record-json.ts';
import { type Client, type IssuerSettings, LogError, type Rights, type UserInfo } from '../client/browser.ts';
import { Action } from './action.tsx';
import { dateTime } from './format.ts';
import { changed } from './outcome.tsx';
import { usePolled } from './query.ts';
import { RecordFeed } from './record-feed.ts';
import type { Session } from './session.ts';
import { Table } from './table.tsx';
import { Alert, Facts, Heading } from './ui.tsx';

const AGAIN_MS = 10_000;
const AUDIT_TOPIC = '.audit';
const EVENTS_MAX = 50;
const NAMES = ['append', 'read', 'work', 'jobs', 'manage', 'names'] as const;

export function Access({ client, caller }: Session): JSX.Element {
  return (
    <>
      <Heading title="Access">
        <p class="quiet">
          You are {caller.name} ({caller.kind}): {rightsText(caller)}
        </p>
      </Heading>
      {caller.admin === true ? <All client={client} /> : <p class="quiet">Only administrators can list users.</p>}
    </>
  );
}

function rightsText(rights: Rights): string {
  if (rights.admin === true) return 'all permissions';
  const named = NAMES.flatMap((right) => (rights[right]?.length ? `${right} ${rights[right].join(', ')}` : []));
  const all = [...named, ...(rights.monitor === true ? ['monitor'] : [])];
  return all.length === 0 ? 'no permissions' : all.join('; ');
}

function All({ client }: Pick<Session, 'client'>): JSX.Element {
  const { admin } = client;
  const { value, problem } = usePolled(
    ['access'],
    async (signal) => {
      const users: UserInfo[] = [];
      const issuers: IssuerSettings[] = [];
      for await (const user of admin.listUsers({ uses: true, signal })) users.push(user);
      for await (const issuer of admin.listIssuers({ signal })) issuers.push(issuer);
      return { users, issuers };
    },
    AGAIN_MS,
  );
  return (
    <>
      <Alert text={problem} />
      <Table
        label="Users"
        rowKey={({ name }) => name}
        problem={problem}
        rows={value?.users}
        empty="There are no users. The setting auth.anonymous gives clients either full access or none."
        columns={[
          { title: 'User', cell: ({ name }) => name },
          { title: 'Permissions', cell: rightsText },
          {
            title: 'Tokens',
            cell: ({ name, tokens }) =>
              tokens.map(({ id, createdAtMs, expiresAtMs, usedAtMs }) => (
                <div key={id}>
                  <code>{id}</code> created {dateTime(createdAtMs)}
                  {expiresAtMs != null && `, expires ${dateTime(expiresAtMs)}`},{' '}
                  {usedAtMs == null ? 'not used since the nodes started' : `last used ${dateTime(usedAtMs)}`}{' '}
                  <Action
                    label="Delete"
                    plan={async () => ({
                      effect: `Programs that use token ${id} of ${name} are logged out immediately.`,
                      run: () => admin.deleteToken(name, id).then(() => changed(`Deleted token ${id} of ${name}.`)),
                    })}
                  />
                </div>
              )),
          },
        ]}
      />
      <Table
        label="Token issuers"
        rowKey={({ name }) => name}
        problem={problem}
        rows={value?.issuers}
        empty="There are no token issuers."
        columns={[
          { title: 'Issuer', cell: ({ name }) => name },
          { title: 'iss claim', cell: ({ iss }) => iss },
          { title: 'Maximum permissions', cell: ({ grants }) => grants.map(rightsText).join('; or ') },
        ]}
      />
      <Audit client={client} />
    </>
  );
}

function Audit({ client }: Pick<Session, 'client'>): JSX.Element {
  const { value: isRecorded, problem } = usePolled(['has audit'], (signal) => hasAudit(client, signal), AGAIN_MS);
  return (
    <section class="card">
      <h2>Audit log</h2>
      <Alert text={problem} />
      {isRecorded === false && <p class="quiet">The audit log starts when the first user is created.</p>}
      {isRecorded === true && <Events client={client} />}
    </section>
  );
}

async function hasAudit({ admin }: Client, signal: AbortSignal): Promise<boolean> {
  try {
    await admin.describeTopic(AUDIT_TOPIC, { signal });
    return true;
  } catch (error) {
    if (LogError.is(error) && error.code === 'TOPIC_NOT_FOUND') return false;
    throw error;
  }
}

function Events({ client }: Pick<Session, 'client'>): JSX.Element {
  const feed = useMemo(() => {
    const all = { filter: undefined, stream: undefined };
    return new RecordFeed(client, { topic: AUDIT_TOPIC, partition: 0, from: { last: 100 }, ...all });
  }, [client]);
  useEffect(() => () => feed.close(), [feed]);
  const { records, problem } = feed.state.value;
  return (
    <>
      <Alert text={problem} />
      {records
        .slice(-EVENTS_MAX)
        .reverse()
        .map(({ offset, timestamp, value }) => (
          <details key={offset}>
            <summary>
              {dateTime(timestamp)} {summaryOf(value)}
            </summary>
            <Facts rows={Object.entries(eventIn(value)).map(([name, field]) => [name, shown(field)])} />
          </details>
        ))}
    </>
  );
}

function eventIn(bytes: Uint8Array): Readonly<Record<string, unknown>> {
  return JSON.parse(textIn(bytes) ?? '{}') as Record<string, unknown>;
}

function summaryOf(bytes: Uint8Array): string {
  const { user, action, result } = eventIn(bytes);
  return [user, action, result].map(shown).join(' ');
}

function shown(field: unknown): string {
  return typeof field === 'string' ? field : (JSON.stringify(field) ?? '–');
}
