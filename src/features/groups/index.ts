/** What the API uses of the groups feature. */
export { type GroupLag, Groups } from './groups.ts';
