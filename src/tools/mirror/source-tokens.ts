/**
 * A promotion raises the fencing tokens of the target (token-floor.ts). Whoever undoes a promotion sends the
 * applications back to the source, so the tokens of the source must first rise above those of the target. The clock is
 * enough for that, because tokens grow more slowly than the clock.
 */
import type { Client } from '../../client/index.ts';
import { LogError } from '../../protocol/index.ts';
import { isRefusal } from '../copy/refusal.ts';

/** @throws LogError FORBIDDEN unless the caller is an administrator of the source. */
export async function raiseSourceTokens(source: Client, topic: string): Promise<void> {
  try {
    await source.admin.run('raiseFencingTokens', {});
  } catch (cause) {
    if (!isRefusal(cause, 'FORBIDDEN')) throw cause;
    const what = `The fencing tokens of the source must rise before the applications of topic "${topic}" return to it.`;
    const remedy = 'Run this command once with the token of an administrator of the source.';
    throw new LogError('FORBIDDEN', `${what} ${remedy}`, { outcome: 'none', cause });
  }
}
