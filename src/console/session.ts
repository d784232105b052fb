/**
 * The user's session and connection. The page connects only to the node that served it, which forwards requests.
 *
 * The user's token is exchanged for a 12-hour session token. Only that one is stored, until the tab closes.
 */
import { signal } from '@preact/signals';
import { type CallerInfo, type Client, connect, LogError } from '../client/browser.ts';

/** The props that every screen receives. */
export interface Session {
  readonly client: Client;
  readonly caller: CallerInfo;
}

const STORED = 'logdrive-token';
/** The timeout of a logout is short, because users close the page soon afterwards. */
const LOG_OUT_MS = 3_000;

/** The client of the logged-in user. */
export const connection = signal<Client | undefined>(undefined);
/** Why the login form is shown. Undefined while the page connects. */
export const loginReason = signal<string | undefined>(undefined);
/** When the connection was lost, in ms since the epoch. */
export const lostAtMs = signal<number | undefined>(undefined);

/** Connects with the token in a link from `logdrive console`, with this tab's stored token, or anonymously. */
export async function begin(): Promise<void> {
  const linked = /^#token=(.+)$/.exec(location.hash)?.[1];
  if (linked === undefined) {
    await open(sessionStorage.getItem(STORED) ?? undefined);
    return;
  }
  // The link's single-use token must not stay in the browser's history.
  history.replaceState(null, '', location.pathname);
  dispatchEvent(new Event('hashchange'));
  await logIn(linked);
}

export async function logIn(token: string): Promise<void> {
  loginReason.value = undefined;
  try {
    const client = await connectWith(token);
    const kept = await client.admin.createSession().catch((error: unknown) => {
      // An issuer's token gets no session, so the token itself is stored.
      if (LogError.is(error) && error.code === 'INVALID') return { token };
      throw error;
    });
    await client.close();
    sessionStorage.setItem(STORED, kept.token);
    await open(kept.token);
  } catch (error) {
    loginReason.value = textOf(error);
  }
}

export async function logOut(): Promise<void> {
  const client = connection.value;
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
export function end(reason: string): void {
  sessionStorage.removeItem(STORED);
  void connection.value?.close();
  connection.value = undefined;
  loginReason.value = reason;
}

/** Ends the session if the error shows that its token is no longer valid. */
export function noteError(error: unknown): void {
  if (LogError.is(error) && error.code === 'UNAUTHENTICATED' && connection.value !== undefined) end(error.message);
}

export function textOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

async function open(token: string | undefined): Promise<void> {
  for (;;) {
    try {
      const client = await connectWith(token);
      connection.value = client;
      lostAtMs.value = undefined;
      void watch(client);
      return;
    } catch (error) {
      if (!LogError.is(error) || !error.retriable) {
        const isUnknown = token === undefined && LogError.is(error) && error.code === 'UNAUTHENTICATED';
        end(isUnknown ? 'This cluster requires a token.' : textOf(error));
        return;
      }
      lostAtMs.value ??= Date.now();
      await new Promise((resolve) => setTimeout(resolve, 1_000));
    }
  }
}

function connectWith(token: string | undefined): Promise<Client> {
  // Without a port, the client would use logdrive's default port.
  const origin = location.port === '' && location.protocol === 'http:' ? `${location.origin}:80` : location.origin;
  // A proxy may serve the node below a path.
  const { pathname } = new URL('../v1/ws', location.href);
  const auth = token === undefined ? {} : { auth: { token } };
  return connect(`${origin}${pathname}`, { discover: false, clientId: 'console', ...auth });
}

async function watch(client: Client): Promise<void> {
  for await (const { kind } of client.events()) {
    if (kind === 'connected') lostAtMs.value = undefined;
    else if (kind === 'reconnecting' || kind === 'goaway') lostAtMs.value ??= Date.now();
  }
}
