/** Puts a closed log in doubt, even if its directory is unusable: one such log must not block the journal of all. */
import { isMissing, isStorageError, isTransient } from '../disk/errors.ts';
import { storeDoubt } from '../log/doubt.ts';
import type { GroupId } from '../types.ts';
import type { JournalHome } from './options.ts';

export async function putInDoubt({ contextOf, witness }: JournalHome, groupId: GroupId): Promise<void> {
  try {
    await storeDoubt(contextOf(groupId));
  } catch (error) {
    if (!isStorageError(error) || isTransient(error)) throw error;
    // The log was removed meanwhile.
    if (isMissing(error)) return;
    witness.noteUnknown(groupId);
    await witness.save();
  }
}
