/**
 * Converts the address of a server (host:port, ws://, http://) to the URL of its WebSocket, and decides whether the
 * connection uses TLS.
 */
import { itemsOf, LOOPBACK_HOST } from '../../config/text.ts';
import { LogError, shown } from '../../protocol/index.ts';
import type { Settings } from './options.ts';

const DEFAULT_PORT = '4437';
const WEBSOCKET_PATH = '/v1/ws';
/** Paths that mean the server itself or its HTTP API: the WebSocket path replaces them. */
const BASE_PATHS: readonly string[] = ['', '/', '/v1', '/v1/'];
const SCHEMES: Readonly<Record<string, string>> = { 'ws:': 'ws:', 'wss:': 'wss:', 'http:': 'ws:', 'https:': 'wss:' };
const HAS_USER = /(^|\/\/)[^/]*@/;

/** The options that decide about TLS. */
type Secrecy = Pick<Settings, 'token' | 'ca' | 'plaintext'>;
const NO_SECRETS: Secrecy = { token: undefined, ca: undefined, plaintext: false };

/** Whether the host is this machine: such a connection cannot be intercepted. */
export function isLoopback(url: string): boolean {
  return LOOPBACK_HOST.test(new URL(url).hostname);
}

/**
 * @param servers One or many; a string may hold a list of several.
 * @throws LogError INVALID that names the malformed address, or the one that would show the token to the network.
 */
export function serverUrls(
  servers: string | URL | readonly (string | URL)[],
  secrecy: Secrecy = NO_SECRETS,
): readonly string[] {
  const given: readonly (string | URL)[] = Array.isArray(servers) ? servers : [servers];
  const urls = given
    .flatMap((server) => {
      if (typeof server === 'string') {
        // This check precedes the split: a password may contain a separator, and its first part would look like an
        // address.
        if (HAS_USER.test(server)) throw notAnAddress(server);
        return itemsOf(server);
      }
      // instanceof would fail in a test of a page that has its own URL class.
      if (Object.prototype.toString.call(server) === '[object URL]') return (server as URL).href;
      throw new LogError('INVALID', `The address of a server is text or a URL, not ${shown(server)}.`);
    })
    .map((server) => serverUrl(server, secrecy));
  if (urls.length === 0) throw new LogError('INVALID', 'connect() needs the address of at least one server.');
  return [...new Set(urls)];
}

function serverUrl(server: string, { token, ca, plaintext }: Secrecy): string {
  const isBare = !server.includes('://');
  let text = isBare ? `ws://${server}` : server;
  let url = parsed(text, server);
  const isLocal = LOOPBACK_HOST.test(url.hostname);
  if (isBare && !isLocal && (ca !== undefined || (token !== undefined && !plaintext))) {
    text = `wss://${server}`;
    url = parsed(text, server);
  }
  const scheme = SCHEMES[url.protocol];
  const hasMore = url.username !== '' || url.password !== '' || url.search !== '' || url.hash !== '';
  if (scheme === undefined || hasMore) throw notAnAddress(server);
  if (token !== undefined && scheme === 'ws:' && !isLocal && !plaintext) {
    throw new LogError(
      'INVALID',
      `Without TLS the network could read the token on the way to ${server}: use https://, or set plaintext: true if ` +
        'the network itself is encrypted.',
    );
  }
  // Without a port, ws://host means 4437 and not 80, as host alone does.
  const hasDefaultPort = url.port === '' && (isBare || scheme === 'ws:') && !hasExplicitPort(text);
  const port = hasDefaultPort ? DEFAULT_PORT : url.port;
  const path = BASE_PATHS.includes(url.pathname) ? WEBSOCKET_PATH : url.pathname;
  return `${scheme}//${url.hostname}${port === '' ? '' : `:${port}`}${path}`;
}

function parsed(text: string, server: string): URL {
  try {
    return new URL(text);
  } catch (cause) {
    throw notAnAddress(server, cause);
  }
}

function notAnAddress(server: string, cause?: unknown): LogError {
  if (/[@?#]/.test(server)) {
    // The error omits the address and the cause, which may contain a secret.
    const message = 'A server address must have no user, password or query: use auth.token.';
    return new LogError('INVALID', message);
  }
  return new LogError('INVALID', `"${server}" is not the address of a server (host:port, https:// or http://).`, {
    cause,
  });
}

/** URL removes a port that is the default of the scheme, such as :80; here it was given explicitly. */
function hasExplicitPort(text: string): boolean {
  return /^[a-z]+:\/\/[^/]*:\d+(\/|$)/i.test(text);
}
