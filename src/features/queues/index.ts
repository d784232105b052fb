/** What the API uses of the queues feature. */
export { Queues, type TakeResult } from './queues.ts';
