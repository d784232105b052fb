/** A broken safety promise. It ends the run. */
export class Violation extends Error {
  override readonly name = 'Violation';
}
