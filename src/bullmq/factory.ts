/** Creates the back ends of BullMQ's objects. */

import type { BackendFactory, IQueueBackend } from 'bullmq';
import * as bullmq from 'bullmq';
import { type Client, type ConnectOptions, connect, LogError } from '../client/index.ts';
import { filterAwaitedEvents } from './awaiting.ts';
import { Backend } from './backend.ts';
import { unsupported } from './errors.ts';
import { type BackendOptions, ConnectionCheck, checkOptions } from './options.ts';
import { restoreRepeatables } from './repeatables.ts';
import { type Connector, Session } from './session.ts';
import { warnOfVersion } from './version.ts';

type Servers = Parameters<typeof connect>[0];

let hasExtendedBullmq = false;

/**
 * Returns a factory for BullMQ's `setDefaultBackendFactory()`, or for the last argument of its constructors. Its
 * objects share a client, which closes with the last of them. A client that you pass stays open.
 * @throws LogError UNSUPPORTED unless BullMQ has pluggable back ends.
 */
export function createBackendFactory(
  servers: Servers | Client,
  options?: ConnectOptions,
): BackendFactory<IQueueBackend> {
  if (!('setDefaultBackendFactory' in bullmq)) {
    throw new LogError('UNSUPPORTED', 'The installed BullMQ has no pluggable back ends. Run `npm install bullmq@6`.');
  }
  const session = new Session(connectorOf(servers, options));
  if (!hasExtendedBullmq) {
    restoreRepeatables(bullmq.Queue.prototype);
    filterAwaitedEvents(bullmq.Job);
    warnOfVersion();
    hasExtendedBullmq = true;
  }
  const connections = new ConnectionCheck();
  return (name, opts, kind) => {
    if (name === '') throw unsupported('flows (FlowProducer)');
    checkOptions(opts as BackendOptions);
    connections.check(name, opts as BackendOptions);
    return new Backend(session, name, opts as BackendOptions, kind?.blocking === true);
  };
}

function connectorOf(servers: Servers | Client, options: ConnectOptions | undefined): Connector {
  if (!servers) throw new LogError('INVALID', 'createBackendFactory() takes the addresses of a cluster, or a client.');
  if (typeof servers !== 'object' || !('admin' in servers)) {
    return { open: () => connect(servers, options), close: (client) => client.close() };
  }
  if (options !== undefined) throw new LogError('INVALID', 'createBackendFactory() takes no options with a client.');
  return { open: async () => servers, close: async () => undefined };
}
