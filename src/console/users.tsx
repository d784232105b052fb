/** The users of the Access screen, and the actions that change them and their tokens. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Client, UserInfo, UserSpec } from '../client/browser.ts';
import { Action, type Entered, type Field, type Plan } from './action.tsx';
import { counted } from './format.ts';
import { newToken } from './new-token.tsx';
import { changed, failed, type Outcome } from './outcome.tsx';
import { useList } from './query.ts';
import { editedRights, PATTERN_HELP, rightsFields, rightsText } from './rights-form.ts';
import type { Session } from './session.ts';
import { Table } from './table.tsx';
import { Alert, Facts, hasText, NameFilter, Time } from './ui.tsx';

type ListedUser = UserInfo & Pick<UserSpec, 'version'>;

const DAY_MS = 86_400_000;
const EXPIRY: Field = { name: 'days', label: 'Days until the token expires (empty for never)', type: 'number' };

export function Users(now: Session): JSX.Element {
  const { value, problem } = useList(['users'], (signal) => now.client.admin.listUsers({ uses: true, signal }));
  const [filter, setFilter] = useState('');
  const matches = ({ name, tokens }: UserInfo): boolean =>
    hasText(name, filter) || tokens.some(({ id }) => id === filter.trim());
  return (
    <>
      <div class="toolbar">
        <NameFilter text={filter} onText={setFilter} />
        <Action
          label="Create user"
          question={PATTERN_HELP}
          fields={[{ name: 'name', label: 'Name', isRequired: true }, ...rightsFields({}), EXPIRY]}
          plan={(entered, signal) => planUser(now, entered, signal)}
        />
      </div>
      <Alert text={problem} />
      <Table
        label="Users"
        rowKey={({ name }) => name}
        problem={problem}
        rows={value?.filter(matches)}
        filter={filter}
        empty="There are no users. The setting auth.anonymous gives clients either full access or none."
        columns={[
          { title: 'User', cell: ({ name }) => name },
          { title: 'Permissions', cell: rightsText },
          { title: 'Tokens', cell: (user) => <Tokens {...now} user={user} /> },
          { title: 'Actions', cell: (user) => <UserActions {...now} user={user} /> },
        ]}
      />
    </>
  );
}

function Tokens({ user: { name, tokens }, ...now }: Session & { user: UserInfo }): JSX.Element {
  return (
    <ul class="problems">
      {tokens.map(({ id, createdAtMs, expiresAtMs, usedAtMs }) => (
        <li key={id}>
          <code class="nowrap">{id}</code>{' '}
          <Action label="Delete token" plan={(_, signal) => planTokenDeletion(now, name, id, signal)} />
          <p class="quiet">
            Created <Time ms={createdAtMs} />
          </p>
          {expiresAtMs != null && (
            <p class="quiet">
              Expires <Time ms={expiresAtMs} />
            </p>
          )}
          <p class="quiet">
            {usedAtMs == null ? (
              'Not used since the nodes started'
            ) : (
              <>
                Last used <Time ms={usedAtMs} />
              </>
            )}
          </p>
        </li>
      ))}
    </ul>
  );
}

function UserActions({ user, ...now }: Session & { user: UserInfo }): JSX.Element {
  const { name } = user;
  return (
    <div class="buttons">
      <Action
        label="Edit permissions"
        question={`These are the permissions of ${name}. ${PATTERN_HELP}`}
        fields={rightsFields(user)}
        plan={(entered, signal) => planRights(now, user, entered, signal)}
      />
      <Action
        label="Create token"
        question={`The other tokens of ${name} stay valid.`}
        fields={[EXPIRY]}
        run={async (entered) => await createToken(now.client, name, expiryIn(entered), false)}
      />
      <Action label="Delete user" plan={(_, signal) => planUserDeletion(now, name, signal)} />
    </div>
  );
}

function isSelf({ caller }: Session, name: string): boolean {
  return caller.kind === 'user' && caller.name === name;
}

function usersOf({ admin }: Client, signal: AbortSignal): Promise<ListedUser[]> {
  return Array.fromAsync(admin.listUsers({ signal }));
}

async function findUser(client: Client, name: string, signal: AbortSignal): Promise<ListedUser> {
  const user = (await usersOf(client, signal)).find((one) => one.name === name);
  if (user === undefined) throw new Error(`User ${name} no longer exists.`);
  return user;
}

function expiryIn({ days = '' }: Entered): number | undefined {
  if (days === '') return undefined;
  const ms = Math.round(Number(days) * DAY_MS);
  if (!(ms > 0)) throw new Error('A token must last for more than 0 days. Leave the field empty for no expiry.');
  return ms;
}

async function createToken(
  { admin }: Client,
  user: string,
  expiresInMs: number | undefined,
  isFirst: boolean,
): Promise<Outcome> {
  const created = await admin.createToken(user, { expiresInMs });
  newToken.value = { ...created, user, isFirst };
  return changed(`Created token ${created.id} of ${user}.`);
}

async function planUser({ client, caller }: Session, entered: Entered, signal: AbortSignal): Promise<Plan> {
  const name = entered.name!;
  const rights = editedRights({}, entered);
  const expiresInMs = expiryIn(entered);
  const users = await usersOf(client, signal);
  const isFirst = caller.kind === 'anonymous' && users.length === 0;
  if (users.some((user) => user.name === name)) return { effect: `User ${name} already exists.`, run: undefined };
  if (isFirst && rights.admin !== true) {
    return { effect: 'The first user needs the permission “admin”, or you would lock yourself out.', run: undefined };
  }
  const closing =
    ' Unless auth.anonymous or insecure allows them, all clients without a token are then refused, and schedules ' +
    'that were stored without a token fail. Deleting the user does not undo that.';
  return {
    effect: `User ${name} gets a token, and has: ${rightsText(rights)}.${isFirst ? closing : ''}`,
    isHarmless: !isFirst,
    typed: isFirst ? name : undefined,
    run: async () => {
      await client.admin.setUser({ name, ...rights, version: 'new' });
      return await createToken(client, name, expiresInMs, isFirst).catch((error: unknown) => ({
        kind: 'unknown',
        text: `Created user ${name}, but received no token. The request for the token: ${failed(error).text}`,
      }));
    },
  };
}

async function planRights(now: Session, shown: UserInfo, entered: Entered, signal: AbortSignal): Promise<Plan> {
  const { name } = shown;
  const edited = editedRights(shown, entered);
  if (Object.keys(edited).length === 0) return { effect: 'You have changed no permission.', run: undefined };
  const before = await findUser(now.client, name, signal);
  const { tokens: _, ...settings } = before;
  const after = { ...settings, ...edited, version: before.version };
  const isDemotion = isSelf(now, name) && after.admin !== true;
  return {
    effect: (
      <>
        <Facts
          rows={[
            ['Before', rightsText(before)],
            ['After', rightsText(after)],
          ]}
        />
        <p>The change reaches open connections within a second.</p>
        {isDemotion && <p class="bad">You lose the permission “admin”, so you cannot undo this yourself.</p>}
      </>
    ),
    isHarmless: !isDemotion,
    typed: isDemotion ? name : undefined,
    run: async () => changed(`User ${name} now has: ${rightsText(await now.client.admin.setUser(after))}.`),
  };
}

async function planUserDeletion(now: Session, name: string, signal: AbortSignal): Promise<Plan> {
  const { tokens } = await findUser(now.client, name, signal);
  const own = isSelf(now, name) ? ' This is your own user, so you are logged out too.' : '';
  return {
    effect:
      `User ${name} is deleted with ${counted(tokens.length, 'token')}. Its programs are logged out immediately, ` +
      `and the schedules that it has stored fail.${own}`,
    typed: name,
    run: () => now.client.admin.deleteUser(name).then(() => changed(`Deleted user ${name}.`)),
  };
}

async function planTokenDeletion(now: Session, name: string, id: string, signal: AbortSignal): Promise<Plan> {
  const { tokens } = await findUser(now.client, name, signal);
  if (!tokens.some((token) => token.id === id)) return { effect: `Token ${id} no longer exists.`, run: undefined };
  const isLockout = isSelf(now, name) && tokens.length === 1;
  const warning = isLockout
    ? 'This is your only token: you are logged out, and cannot log in again. Create another token first.'
    : 'This is one of your own tokens. If you have logged in with it, you are logged out too.';
  return {
    effect: (
      <>
        <p>
          Programs that use token {id} of {name} are logged out immediately.
        </p>
        {isSelf(now, name) && <p class="bad">{warning}</p>}
      </>
    ),
    typed: isLockout ? name : undefined,
    run: () => now.client.admin.deleteToken(name, id).then(() => changed(`Deleted token ${id} of ${name}.`)),
  };
}
