import { expect, test } from 'vitest';
import { decodeSettlement } from '../../../src/features/queues/jobs/intents.ts';
import { type JobSettlement, REASON_CHARS_MAX } from '../../../src/protocol/index.ts';

const CUT = 'waits for "a", "'.padEnd(REASON_CHARS_MAX, 'b');

// The reasons are spelled out, because they are stored, and released workers send them.
test.each<[string, Partial<JobSettlement>, object]>([
  ['handed-back', {}, {}],
  ['surplus', { isSurplus: true }, {}],
  ['interrupted', { reason: 'interrupted by the end of its worker' }, {}],
  ['postponed', { delayMs: 0 }, { delayMs: 0 }],
  ['sleeping', { delayMs: 5, reason: 'any other text', timeoutMs: 9 }, { delayMs: 5, timeoutMs: 9 }],
  ['step-refused', { delayMs: 5, reason: 'step refused: no permission' }, {}],
  ['awaiting', { delayMs: 5, reason: 'waits for "a", "b"' }, { names: ['a', 'b'], partialNames: undefined }],
  ['awaiting', { delayMs: 5, reason: CUT }, { names: ['a'], partialNames: ['a'] }],
])('a return is decoded as %s (%#)', (kind, fields, expected) => {
  const { intent } = decodeSettlement({ first: 0, last: 0, grant: 1, how: 'return', ...fields });
  expect(intent).toMatchObject({ kind, ...expected });
});
