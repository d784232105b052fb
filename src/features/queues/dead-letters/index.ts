/** What the rest of the queues feature uses of dead letters. */
export { DeadJobArchive } from './archive.ts';
export { DeadLetters } from './dead-letters.ts';
export { recordIn } from './letters.ts';
export { isLetterOf, type JobRef } from './own-letter.ts';
