/** The internal topic where records for later and prepared records wait. */

import type { InternalTopic } from '../../node/index.ts';
import { Later } from './machine/index.ts';

/**
 * The feature level from which producer sequences count per target, due batches that could be canceled may be moved to
 * another partition, and a leader checks the streams of a cancellation.
 */
export const ROUTING_LEVEL = 10;

/** A target belongs to partition (Raft group mod 4), for good. */
export const LATER_TOPIC: Omit<InternalTopic, 'lead'> = {
  name: '.later',
  partitions: 4,
  level: 8,
  streams: true,
  createMachine: () => new Later(),
};
