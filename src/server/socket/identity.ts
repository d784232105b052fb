/** The client behind a socket, as logs and metrics show it, and what it shows to be let in. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { Credential, Identity } from '../../api/index.ts';

export function identityOf(socket: Socket, protocol: Identity['protocol']): Identity {
  const { remoteAddress = '', remotePort } = socket;
  // IPv4 clients of a listener for both versions.
  const host = remoteAddress.replace(/^::ffff:/, '');
  const address = `${host.includes(':') ? `[${host}]` : host}:${remotePort}`;
  return { name: 'anonymous', address, protocol, ...('encrypted' in socket && { isTls: true }) };
}

/** @param headers Of its request, or of the request that became its connection. */
export function credentialOf(identity: Identity, headers: IncomingHttpHeaders, token: string | undefined): Credential {
  return { ...identity, token, isForwarded: isForwarded(headers) };
}

/** Otherwise a proxy on this machine would make all its visitors programs of this machine. */
export function isForwarded({ forwarded, via, 'x-forwarded-for': forwardedFor }: IncomingHttpHeaders): boolean {
  return forwarded !== undefined || via !== undefined || forwardedFor !== undefined;
}

/** Identifies a connection among those of its port. */
export function addressesOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
