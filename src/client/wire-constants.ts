/** Constants of the protocol for the console, which may import only the client. */
export { DELIVERY_WAIT_MS_MAX, type Delivery, OPTIONS_HEADER } from '../protocol/index.ts';
