/** What other modules use of the streams feature. */
export { hidingMarker, isOver } from './ends.ts';
export type { IdleStream, StreamHolder } from './idle-streams.ts';
export type { StreamRole } from './reclaim-pass.ts';
export type { StreamOwner } from './reclaimer.ts';
export { noStream, Streams } from './streams.ts';
