/** What the rest of the feature uses of its state machine. */
export * from './beginnings.ts';
export * from './commands.ts';
export * from './coordinator.ts';
export * from './types.ts';
