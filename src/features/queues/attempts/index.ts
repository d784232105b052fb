/** What the rest of the feature uses of the stored attempts. */
export { Attempts } from './attempts.ts';
export { expiredAttempts, reportedAttempts } from './reported.ts';
export { checkedAttempts, withAttempts } from './transfer.ts';
