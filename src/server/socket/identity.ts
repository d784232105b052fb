/** The client behind a socket, as logs and metrics show it, and what it shows to be let in. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { Credential, Identity } from '../../api/index.ts';
import { LOOPBACK_HOST } from '../../config/text.ts';

/** Other names that lead only to this machine. */
const LOCAL_HOST = /^(.+\.localhost|0\.0\.0\.0|\[::\])$/;

export function identityOf(socket: Socket, protocol: Identity['protocol']): Identity {
  const { remoteAddress = '', remotePort } = socket;
  // A dual-stack listener reports IPv4 clients with this prefix.
  const host = remoteAddress.replace(/^::ffff:/, '');
  const address = `${host.includes(':') ? `[${host}]` : host}:${remotePort}`;
  return { name: 'anonymous', address, protocol, ...('encrypted' in socket && { isTls: true }) };
}

/** @param headers The headers of the request, or of the upgrade request that opened the connection. */
export function credentialOf(identity: Identity, headers: IncomingHttpHeaders, token: string | undefined): Credential {
  return { ...identity, token, isForwarded: isForwarded(headers) };
}

/**
 * Whether a proxy forwarded the request: it says so, or has kept a public host name. Without this check, all clients of
 * a local proxy would count as local.
 */
function isForwarded(headers: IncomingHttpHeaders): boolean {
  if (hasProxyHeader(headers)) return true;
  const name = URL.parse(`http://${headers.host ?? 'localhost'}`)?.hostname ?? '';
  return !LOOPBACK_HOST.test(name) && !LOCAL_HOST.test(name);
}

export function hasProxyHeader({ forwarded, via, 'x-forwarded-for': forwardedFor }: IncomingHttpHeaders): boolean {
  return forwarded !== undefined || via !== undefined || forwardedFor !== undefined;
}

/** Identifies a connection among those of its port. */
export function addressesOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
