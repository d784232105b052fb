/**
 * Which web pages may use this node. A browser names the page's origin; programs name none and pass.
 * Allowed are the configured origins, the origins that the cluster's members announce, so that a console outlives its
 * node, and pages served from the host the request was sent to. The last counts only for hosts a stranger cannot point
 * at this machine: addresses, localhost, the advertised name, and names of the node's certificate. Otherwise a page of
 * evil.example whose name was rebound to this machine would be "the same host".
 *
 * For reads from its own host a browser sends no origin, so only the Host header shows such a page. A node with
 * `isNameChecked` accepts only the names above in Host. Other nodes may have any name in the DNS of their network, and
 * accept all.
 *
 * A page can also cause reads without an origin and without seeing the result: by an image, a script, a frame, a
 * prefetch. Sec-Fetch-Site shows these. A link that replaces the whole window is allowed: the page that has it learns
 * nothing, and links to a node in a manual or a chat have to work.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import type { Env } from '../../base/env.ts';
import { textWithoutSecrets } from '../../base/secrets.ts';

export interface OriginRule {
  /** The allowed origins as browsers send them: in lowercase ASCII, without the default port. */
  readonly origins: readonly string[];
  /** Host names, without port and in lower case, under which clients know this node. */
  readonly ownNames: readonly string[];
  /** The origins that the cluster's members announce, on connections with or without TLS. */
  readonly memberOrigins: (isTls: boolean) => readonly string[];
  /** Whether the certificate in use is for this host name. */
  readonly isCertified?: (name: string) => boolean;
  /** Host has to be a name of this node. */
  readonly isNameChecked: boolean;
  readonly onRefused?: (origin: string) => void;
}

const WARNING_WINDOW_MS = 3_600_000;
const WARNINGS_PER_WINDOW = 100;
const LOGGED_CHARS_MAX = 300;

/** Logs each refused origin once an hour, because browsers do not tell a page why its request has failed. */
export function originWarner(
  { clock, logger }: Pick<Env, 'clock' | 'logger'>,
  onLogged?: (origin: string) => void,
): (origin: string) => void {
  const logged = new Set<string>();
  let windowEndMs = Number.NEGATIVE_INFINITY;
  return (header) => {
    if (clock.monotonicMs() >= windowEndMs) {
      logged.clear();
      windowEndMs = clock.monotonicMs() + WARNING_WINDOW_MS;
    }
    const origin = textWithoutSecrets(header).slice(0, LOGGED_CHARS_MAX);
    if (logged.has(origin) || logged.size >= WARNINGS_PER_WINDOW) return;
    logged.add(origin);
    logger.warn({ origin }, 'refused a web page; to allow it, add its origin to http.origins');
    onLogged?.(origin);
  };
}

/** An entry of `http.origins` as browsers send it. Undefined: no page can have it, as with a wildcard or a path. */
export function listedOrigin(entry: string): string | undefined {
  const origin = /^https?:\/\/[^/?#@\\\s]+\/?$/i.test(entry) ? URL.parse(entry)?.origin : undefined;
  return origin?.includes('*') === false ? origin : undefined;
}

/** Why a request with these headers is refused; undefined when it is not. */
export function originProblem(rule: OriginRule, headers: IncomingHttpHeaders, isTls: boolean): string | undefined {
  const { origin, host } = headers;
  if (origin === undefined) return siteProblem(headers) ?? hostProblem(rule, host);
  if (rule.origins.includes(origin)) return undefined;
  const page = URL.parse(origin);
  // Behind a proxy that ends TLS, a page of https reaches the node in plain text. The other way round it is another
  // site, which everybody on the page's network can change.
  const isSameHost = page?.host === host?.toLowerCase() && (page?.protocol === 'https:' || !isTls);
  if (page !== null && isSameHost && isOwnHost(rule, page)) return undefined;
  if (rule.memberOrigins(isTls).includes(origin)) return undefined;
  rule.onRefused?.(origin);
  return 'pages of this origin may not call this node';
}

function siteProblem(headers: IncomingHttpHeaders): string | undefined {
  const site = headers['sec-fetch-site'];
  if (site === undefined || site === 'same-origin') return undefined;
  const isLink = headers['sec-fetch-mode'] === 'navigate' && headers['sec-fetch-dest'] === 'document';
  // Browsers say `none` also when a page of another site has them fetch a link ahead.
  if ((site === 'none' || isLink) && headers['sec-purpose'] === undefined) return undefined;
  return 'pages of other sites may link to this node, but not load anything from it';
}

function hostProblem(rule: OriginRule, host: string | undefined): string | undefined {
  if (!rule.isNameChecked || host === undefined) return undefined;
  const requested = URL.parse(`http://${host}`);
  const isListed = rule.origins.some((listed) => URL.parse(listed)?.hostname === requested?.hostname);
  if (requested !== null && (isListed || isOwnHost(rule, requested))) return undefined;
  return 'this node is not known by the name in Host; http.origins can list it as http://name';
}

function isOwnHost({ ownNames, isCertified }: OriginRule, { hostname }: URL): boolean {
  const name = hostname.replace(/^\[|\]$/g, '');
  return name === 'localhost' || isIP(name) !== 0 || ownNames.includes(name) || isCertified?.(name) === true;
}
