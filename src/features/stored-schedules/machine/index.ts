/** The replicated state of stored schedules. */
export * from './schedule-table.ts';
export type * from './types.ts';
