/**
 * Classifies the refusals of nodes. For a node that is older than its caller, the details decide. Nodes up to 0.5.0
 * send none, so their messages are the fallback. Released clients and tools match the same messages, which must stay.
 */
import { LogError } from './errors.ts';

/** Whether a request was refused because the node's version does not know a field. */
export function isUnknownField(error: unknown, field: string): boolean {
  if (!LogError.is(error)) return false;
  const { code, message, details } = error;
  if (details.unknownField !== undefined) return details.unknownField === field;
  return code === 'INVALID' && message.includes(`unknown member "${field}"`);
}

/** Whether a call stays refused until nodes are upgraded or reconfigured, rather than until a node is back. */
export function isTooOld({ code, message, details }: LogError): boolean {
  if (code !== 'UNSUPPORTED') return false;
  if (details.obstacle !== undefined) return details.obstacle !== 'unreachable';
  return message.includes('upgrade first') || !message.includes('cannot be reached');
}

/** The highest feature level of a node that has refused an upgrade beyond it. Undefined for any other error. */
export function highestLevelIn(error: unknown): number | undefined {
  const level = LogError.is(error) && /^This release supports feature levels up to (\d+)/.exec(error.message)?.[1];
  return level ? Number(level) : undefined;
}

/** Whether an append has named an outdated partition count. No attempt of it is in the log, and none will be. */
export function isOutdatedCount(error: unknown): boolean {
  return LogError.is(error) && error.outcome === 'none' && error.details.partitions !== undefined;
}

/** Whether a read has failed because its node cannot read the archive. Nodes of 0.10.0 send no details. */
export function isArchiveUnavailable(error: unknown): error is LogError {
  if (!LogError.is(error) || error.code !== 'NOT_YET') return false;
  return error.details.archive !== undefined || error.message.startsWith('The archive cannot be read now');
}

/** Whether another node may succeed after this failure. */
export function needsOtherNode({ code }: { readonly code: string }): boolean {
  return ['NOT_LEADER', 'NO_LEADER', 'CONNECTION', 'DRAINING', 'TIMEOUT', 'NOT_YET'].includes(code);
}
