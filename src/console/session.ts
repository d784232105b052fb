/**
 * The user's session and connection. The user's token is exchanged for a 12-hour session token. Only that one is
 * stored, until the tab closes.
 *
 * Invariant: the token goes to other nodes only if the page's own address is one that a node announces, and no node
 * announces a loopback address. Behind a proxy, the announced addresses may lead to other machines. A loopback address
 * leads to the browser's machine, and no page can tell whether its own node runs there or its port is forwarded.
 */
import { signal } from '@preact/signals';
import { pageOriginOf } from '../base/url.ts';
import { type CallerInfo, type Client, connect, LogError } from '../client/browser.ts';
import { LOOPBACK_HOST } from '../client/connection/wire-constants.ts';

/** The props that every screen receives. */
export interface Session {
  readonly client: Client;
  readonly caller: CallerInfo;
}

/** Why a page can use only the address that served it. */
export type Confinement = 'proxy' | 'owner' | 'loopback';

export interface Connected {
  readonly client: Client;
  readonly confinement: Confinement | undefined;
}

const STORED = 'logdrive-token';
/** Set if the stored session comes from a node's data directory. Only that node accepts it, until it stops. */
const STORED_IS_OWNER = 'logdrive-owner';
/** The timeout of a logout is short, because users close the page soon afterwards. */
const LOG_OUT_MS = 3_000;
/** How long the client may look for another node before the page calls its data stale. */
const FAILOVER_MS = 500;
const RETRY_MS = 1_000;

/** The client of the logged-in user. */
export const connection = signal<Connected | undefined>(undefined);
/** Why the login form is shown, or why a link has not replaced the session. Undefined while the page connects. */
export const loginReason = signal<string | undefined>(undefined);
/** Why no node responds. Undefined while one does. */
export const outage = signal<string | undefined>(undefined);

/** Connects with the token in a link from `logdrive console`, with this tab's stored token, or anonymously. */
export async function begin(): Promise<void> {
  // A link that is pasted into this tab changes only the fragment, so the page does not load again.
  addEventListener('hashchange', ({ oldURL }) => {
    if (connection.value !== undefined) loginReason.value = undefined;
    const pasted = takeLink(oldURL ? new URL(oldURL).hash : '');
    if (pasted !== undefined) void logIn(pasted);
  });
  const linked = takeLink('');
  await (linked === undefined ? open() : logIn(linked));
}

/** Returns the token in the address, if any, and replaces it with a route, so that it stays out of the history. */
function takeLink(route: string): string | undefined {
  const token = /^#token=(.+)$/.exec(location.hash)?.[1];
  if (token === undefined) return undefined;
  history.replaceState(null, '', `${location.pathname}${route}`);
  dispatchEvent(new Event('hashchange'));
  return token;
}

/** Replaces the current session, if the token is valid. */
export async function logIn(token: string): Promise<void> {
  loginReason.value = undefined;
  let client: Client | undefined;
  try {
    client = await connectWith(token, false);
    const { kind } = await client.admin.whoami();
    // An issuer's token gets no session, so the token itself is stored. A cluster without users ignores the token.
    const kept = kind === 'user' || kind === 'owner' ? await client.admin.createSession() : { token };
    forget();
    sessionStorage.setItem(STORED, kept.token);
    if (kind === 'owner') sessionStorage.setItem(STORED_IS_OWNER, 'yes');
  } catch (error) {
    loginReason.value = textOf(error);
    return;
  } finally {
    await client?.close();
  }
  await open();
}

export async function logOut(): Promise<void> {
  const client = connection.value?.client;
  let reason = 'You have logged out.';
  try {
    await client?.admin.endSession({ signal: AbortSignal.timeout(LOG_OUT_MS) });
  } catch (error) {
    // A token that was stored as it is has no session to end.
    const hadNone = LogError.is(error) && ['INVALID', 'UNAUTHENTICATED'].includes(error.code);
    if (!hadNone) {
      reason = `This browser has forgotten your session, but the cluster accepts it for up to 12 h: ${textOf(error)}`;
    }
  }
  end(reason);
}

/** Returns to the login form. The route is kept, so the same screen follows the next login. */
function end(reason: string): void {
  forget();
  loginReason.value = reason;
}

function forget(): void {
  sessionStorage.removeItem(STORED);
  sessionStorage.removeItem(STORED_IS_OWNER);
  void connection.value?.client.close();
  connection.value = undefined;
  outage.value = undefined;
}

/** Ends the session if the error shows that its token is no longer valid. */
export function noteError(error: unknown): void {
  if (isRefusal(error) && connection.value !== undefined) end(explainRefusal(error));
}

function isRefusal(error: unknown): error is LogError {
  return LogError.is(error) && error.code === 'UNAUTHENTICATED';
}

function explainRefusal({ message }: LogError): string {
  if (sessionStorage.getItem(STORED) === null) return 'This cluster requires a token.';
  if (sessionStorage.getItem(STORED_IS_OWNER) === null) return message;
  return (
    'Your login came from the data directory of a node, so it has ended with a restart of that node, or after 12 ' +
    'hours. Run “logdrive console --data-dir DIR” again, or log in with the token of a user.'
  );
}

export function textOf(error: unknown): string {
  // After a login, the client's guesses about origins and certificates would mislead.
  const isLost = LogError.is(error) && error.code === 'CONNECTION' && connection.value !== undefined;
  if (isLost) return 'The connection to the cluster was lost.';
  return error instanceof Error ? error.message : String(error);
}

/** Connects with the stored token, as soon as the node responds. */
async function open(): Promise<void> {
  const token = sessionStorage.getItem(STORED) ?? undefined;
  const isReplaced = (): boolean => token !== (sessionStorage.getItem(STORED) ?? undefined);
  while (!isReplaced()) {
    try {
      const connected = await connectWidest(token);
      if (isReplaced()) return await connected.client.close();
      connection.value = connected;
      loginReason.value = undefined;
      outage.value = undefined;
      void watch(connected.client);
      return;
    } catch (error) {
      if (isReplaced()) return;
      if (isRefusal(error)) return end(explainRefusal(error));
      if (!LogError.is(error) || !error.retriable) return end(textOf(error));
      outage.value = error.message;
      await pause();
    }
  }
}

/** Connects to all nodes if they would accept this page and its token, and otherwise to the page's address alone. */
async function connectWidest(token: string | undefined): Promise<Connected> {
  if (sessionStorage.getItem(STORED_IS_OWNER) !== null) {
    return { client: await connectWith(token, false), confinement: 'owner' };
  }
  // The client dials no other node before its first request.
  const client = await connectWith(token, true);
  const confinement = confinementOf(client, token);
  if (confinement === undefined) return { client, confinement };
  await client.close();
  return { client: await connectWith(token, false), confinement };
}

function confinementOf(client: Client, token: string | undefined): Confinement | undefined {
  if (homeOf(client) === undefined) return 'proxy';
  const hasLoopback = client.cluster.nodes.some(
    ({ url }) => url !== undefined && LOOPBACK_HOST.test(new URL(url).hostname),
  );
  return hasLoopback && token !== undefined ? 'loopback' : undefined;
}

/** The node that announces the address of this page. */
export function homeOf({ cluster }: Client): string | undefined {
  return cluster.nodes.find(({ url }) => url !== undefined && pageOriginOf(url) === location.origin)?.id;
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, RETRY_MS));
}

function connectWith(token: string | undefined, discover: boolean): Promise<Client> {
  // Without a port, the client would use logdrive's default port.
  const origin = location.port === '' && location.protocol === 'http:' ? `${location.origin}:80` : location.origin;
  // A proxy may serve the node below a path.
  const { pathname } = new URL('../v1/ws', location.href);
  const auth = token === undefined ? {} : { auth: { token } };
  return connect(`${origin}${pathname}`, { discover, clientId: 'console', ...auth });
}

/** Keeps `outage` current. The client may have several connections, so a request shows whether any is left. */
async function watch(client: Client): Promise<void> {
  const isCurrent = (): boolean => connection.value?.client === client;
  for await (const { kind } of client.events()) {
    if (kind !== 'reconnecting' && kind !== 'goaway') continue;
    const timer = setTimeout(() => {
      if (isCurrent()) outage.value = 'The connection was lost.';
    }, FAILOVER_MS);
    while (isCurrent() && !(await responds(client))) await pause();
    clearTimeout(timer);
    if (isCurrent()) outage.value = undefined;
  }
}

async function responds({ admin }: Client): Promise<boolean> {
  try {
    await admin.cluster();
    return true;
  } catch (error) {
    noteError(error);
    return false;
  }
}
