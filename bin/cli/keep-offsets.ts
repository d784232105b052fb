/** The flag of the commands that continue a topic after it may have lost records. */
import type { Flags } from './command.ts';

export const KEEP_OFFSETS_FLAGS: Flags = {
  'keep-offsets': {
    kind: 'switch',
    description: 'Give new records the next offsets instead of unused ones. This is safe if no record was lost.',
  },
};
