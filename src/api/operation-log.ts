/** Reports each operation of a caller to the metrics, and each one that changes something to the log and the audit. */
import type { LogFields } from '../base/env.ts';
import { textWithoutSecrets, withoutSecrets } from '../base/secrets.ts';
import type { Identity } from '../broker/api.ts';
import type { NodeContext } from '../node/index.ts';
import { type Fields, OPERATIONS, type OperationName, type OperationRow } from '../protocol/index.ts';
import type { Audit, AuditEvent } from './access/audit.ts';

/** The log message for each value of the metric's label `result`. */
const MESSAGES = {
  done: 'an operation was carried out',
  refused: 'an operation was refused and changed nothing',
  unknown: 'an operation failed and may have had an effect',
} as const;

export interface OperationDetails {
  fields?: Fields | undefined;
  /** See Operation.isHousekeeping(). */
  isHousekeeping?: boolean;
  readonly code?: string | undefined;
  readonly reason?: string | undefined;
}

/** The fields that identify a caller in a log line. */
export function callerFields({ name, address, protocol }: Identity): LogFields {
  return { caller: name, address, protocol };
}

export class OperationLog {
  readonly #context: Pick<NodeContext, 'env' | 'metrics'>;
  readonly #audit: Audit;

  constructor(context: Pick<NodeContext, 'env' | 'metrics'>, audit: Audit) {
    this.#context = context;
    this.#audit = audit;
  }

  report(caller: Identity, operation: OperationName, result: keyof typeof MESSAGES, given: OperationDetails): void {
    const { env, metrics } = this.#context;
    metrics.add('logdrive_operations_total', 1, { operation, protocol: caller.protocol, result });
    const row: OperationRow = OPERATIONS[operation];
    if (row.effect === 'none') return;
    const details = redacted(row, given);
    const event = { action: operation, result, on: details.fields, reason: details.reason };
    // The permission check has audited a FORBIDDEN already.
    const isAudited = row.isRoutine !== true && given.isHousekeeping !== true && details.code !== 'FORBIDDEN';
    const isNew = isAudited && this.#record(caller, event, isFrequent(operation) || result === 'refused');
    const fields = { operation, ...details, ...callerFields(caller) };
    if (isNew) env.logger.info(fields, MESSAGES[result]);
    else env.logger.debug(fields, MESSAGES[result]);
  }

  /**
   * @param isAggregated A caller can cause the event at will, so the log and the audit must not grow with each one.
   * @returns whether the event needs a log line.
   */
  #record(caller: Identity, event: AuditEvent, isAggregated: boolean): boolean {
    if (isAggregated) return this.#audit.count(caller, event);
    this.#audit.record(caller, event);
    return true;
  }
}

/** Whether callers without any permission to change settings can repeat the operation, or each backup does. */
function isFrequent(operation: OperationName): boolean {
  if (operation === 'holdRetention') return true;
  const { effect, permission }: OperationRow = OPERATIONS[operation];
  return permission === 'anyone' || (effect === 'idempotent' && ['append', 'use', 'schedule'].includes(permission));
}

function redacted(
  { secretFields = [], isRoutine }: OperationRow,
  { fields, code, reason }: OperationDetails,
): OperationDetails {
  // Routine requests are frequent, and their lists are long.
  const isShown = ([name, value]: [string, unknown]): boolean =>
    !secretFields.includes(name) && (isRoutine !== true || typeof value !== 'object');
  return {
    ...(fields && { fields: withoutSecrets(Object.fromEntries(Object.entries(fields).filter(isShown))) }),
    ...(code !== undefined && { code }),
    ...(reason !== undefined && { reason: textWithoutSecrets(reason) }),
  };
}
