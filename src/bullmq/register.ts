/** `logdrive/bullmq/register`: stores every BullMQ queue of this process in the cluster at LOGDRIVE_SERVER. */
import * as bullmq from 'bullmq';
import { LogError } from '../client/index.ts';
import { createBackendFactory } from './factory.ts';

const servers = process.env.LOGDRIVE_SERVER;
if (!servers) {
  throw new LogError(
    'INVALID',
    'Set LOGDRIVE_SERVER to the addresses of the cluster for BullMQ, such as 127.0.0.1:4437.',
  );
}
const factory = createBackendFactory(servers);
bullmq.setDefaultBackendFactory(factory);
