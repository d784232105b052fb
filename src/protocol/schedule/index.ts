/** The stored state of schedules. Clients write it, and nodes read it to report problems. */
export * from './cron.ts';
export * from './cron-expression.ts';
export * from './format.ts';
export * from './shared-id.ts';
export * from './state.ts';
export * from './status.ts';
export * from './times.ts';
