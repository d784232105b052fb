/** Creates the feature of delayed records and outboxes. */
import type { Context } from '../broker/feature.ts';
import { DelayedRecords } from '../features/later/index.ts';

export type { DelayedRecords as Laters, Outboxes } from '../features/later/index.ts';

export const createLater = (context: Context): DelayedRecords => new DelayedRecords(context);
