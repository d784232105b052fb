/** Constants of the protocol for the console, which may import only the client. */
export { OPTIONS_HEADER } from '../protocol/job-options.ts';
export { DELIVERY_WAIT_MS_MAX, type Delivery } from '../protocol/outbox.ts';
