/** An invalid flag, argument or value. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}
