/** What other modules use of the streams feature. */
export { hidingMarker, isOver } from './ends.ts';
export type { IdleStream, StreamHolder } from './idle-streams.ts';
export { noStream, Streams } from './streams.ts';
