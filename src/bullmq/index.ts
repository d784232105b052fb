/** A back end for BullMQ 6: `logdrive/bullmq`. */
export { createBackendFactory } from './factory.ts';
