/** The rule for the names of time zones, for the back end for BullMQ. */
export { expectZoneName } from '../../protocol/schedule/index.ts';
