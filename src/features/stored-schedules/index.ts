/** What the API uses of stored schedules. */
export type { Authors, RunResources, ScheduleCaller } from './authors.ts';
export type { Author } from './machine/index.ts';
export type { StoredProblems } from './problems.ts';
export { StoredSchedules } from './stored-schedules.ts';
