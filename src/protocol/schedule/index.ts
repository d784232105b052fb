/** The rules and the state of schedules, for those that clients run and those that the cluster runs. */
export * from './attempt.ts';
export * from './cron.ts';
export * from './cron-expression.ts';
export * from './format.ts';
export * from './hazards.ts';
export * from './shared-id.ts';
export * from './state.ts';
export * from './status.ts';
export { expectZoneName, resolvedZone } from './time-zone.ts';
export * from './times.ts';
