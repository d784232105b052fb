/**
 * Loaded into a node before it starts (NODE_OPTIONS=--import), so that it lives in a network as a pod does: an address
 * of its own, POD_ADDRESS, which "all addresses" and 127.0.0.1 mean, and names that stand in the file POD_NAMES, which
 * may change at any time. No other name exists.
 */
import dns from 'node:dns';
import { readFileSync } from 'node:fs';
import { isIP, Server, Socket } from 'node:net';

const { POD_ADDRESS, POD_NAMES } = process.env;
const { lookup } = dns;
const { listen } = Server.prototype;
const { connect } = Socket.prototype;

dns.lookup = (name, ...rest) => {
  if (isIP(name) !== 0) return lookup(name, ...rest);
  const address = JSON.parse(readFileSync(POD_NAMES, 'utf8'))[name];
  const done = rest.at(-1);
  if (address === undefined) {
    return process.nextTick(done, Object.assign(new Error(`getaddrinfo ENOTFOUND ${name}`), { code: 'ENOTFOUND' }));
  }
  const found = rest[0]?.all === true ? [[{ address, family: 4 }]] : [address, 4];
  return process.nextTick(done, null, ...found);
};

Server.prototype.listen = function (options, ...rest) {
  const isEverywhere = options?.host === '0.0.0.0';
  return listen.call(this, isEverywhere ? { ...options, host: POD_ADDRESS } : options, ...rest);
};

Socket.prototype.connect = function (...args) {
  // node:net passes the options on in a list. A copy, because node:tls compares the host with the certificate later.
  const list = Array.isArray(args[0]) ? args[0] : args;
  if (list[0]?.host === '127.0.0.1') list[0] = { ...list[0], host: POD_ADDRESS };
  return connect.apply(this, args);
};
