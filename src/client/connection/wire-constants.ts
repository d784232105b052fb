/** Constants of the protocol and of addresses for the console, which may import only the client. */
export { LOOPBACK_HOST } from '../../config/text.ts';
export { DELIVERY_WAIT_MS_MAX, type Delivery, OPTIONS_HEADER } from '../../protocol/index.ts';
