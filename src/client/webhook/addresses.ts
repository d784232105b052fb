/**
 * Addresses that a webhook may call: those of the public internet. All others belong to this machine, its network or
 * its cloud provider, and a URL from outside must not reach them.
 */
import { BlockList, isIP } from 'node:net';

/** The networks that are not public, from IANA's registries of special-purpose addresses. */
const SPECIAL_IPV4: readonly (readonly [string, number])[] = [
  ['0.0.0.0', 8],
  ['10.0.0.0', 8],
  // Shared by the customers of a provider.
  ['100.64.0.0', 10],
  ['127.0.0.0', 8],
  // Link-local; clouds have their metadata services there.
  ['169.254.0.0', 16],
  ['172.16.0.0', 12],
  ['192.0.0.0', 24],
  ['192.0.2.0', 24],
  ['192.88.99.0', 24],
  ['192.168.0.0', 16],
  ['198.18.0.0', 15],
  ['198.51.100.0', 24],
  ['203.0.113.0', 24],
  // Multicast, reserved, broadcast.
  ['224.0.0.0', 3],
];

/** The part of IPv6 that is in use for public addresses. */
const PUBLIC_IPV6: readonly [string, number] = ['2000::', 3];
const SPECIAL_IPV6: readonly (readonly [string, number])[] = [
  ['2001::', 23],
  ['2001:db8::', 32],
  // These addresses (6to4) embed an IPv4 address.
  ['2002::', 16],
  ['3fff::', 20],
];
/** An IPv4 address as IPv6: mapped, and as networks without IPv4 reach it (NAT64). */
const IPV4_IN_IPV6 = ['::ffff:', '64:ff9b::'];

const special = new BlockList();
const publicIpv6 = new BlockList();
publicIpv6.addSubnet(...PUBLIC_IPV6, 'ipv6');
for (const [net, bits] of SPECIAL_IPV6) special.addSubnet(net, bits, 'ipv6');
for (const [net, bits] of SPECIAL_IPV4) special.addSubnet(net, bits, 'ipv4');
for (const prefix of IPV4_IN_IPV6) {
  publicIpv6.addSubnet(`${prefix}0.0.0.0`, 96, 'ipv6');
  for (const [net, bits] of SPECIAL_IPV4) special.addSubnet(`${prefix}${net}`, 96 + bits, 'ipv6');
}

export function isPublic(address: string): boolean {
  const family = isIP(address);
  if (family === 4) return !special.check(address, 'ipv4');
  return family === 6 && publicIpv6.check(address, 'ipv6') && !special.check(address, 'ipv6');
}

/** The host of a URL, without the brackets of an IPv6 address. */
export function hostOf({ hostname }: URL): string {
  return hostname.replace(/^\[|\]$/g, '');
}

/** A host name or an address as URLs normalize it; undefined if the string is neither. */
export function normalHost(text: string): string | undefined {
  const isIpv6 = isIP(text) === 6;
  const url = isIpv6 || /^[^/\\:?#@]+$/.test(text) ? URL.parse(`https://${isIpv6 ? `[${text}]` : text}/`) : null;
  return url === null ? undefined : hostOf(url);
}
