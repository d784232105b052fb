/** docs/http.md matches the table of operations. `UPDATE_DOCS=1` regenerates its tables. */
import { test } from 'vitest';
import { DESCRIPTIONS } from '../../src/protocol/descriptions.ts';
import {
  ACCESS_OPERATIONS,
  BALANCE_OPERATIONS,
  CURSOR_OPERATIONS,
  GROUP_OPERATIONS,
  LATER_OPERATIONS,
  NODE_OPERATIONS,
  type OperationName,
  type OperationRow,
  OUTBOX_OPERATIONS,
  QUEUE_OPERATIONS,
  REPLICA_OPERATIONS,
  SCHEDULE_OPERATIONS,
  STREAM_OPERATIONS,
  TOPIC_OPERATIONS,
  TRANSACTION_OPERATIONS,
} from '../../src/protocol/index.ts';
import { expectPart } from '../support/document-part.ts';

function operationsText(operations: Readonly<Record<string, OperationRow>>): string {
  const rows = Object.entries(operations).map(([name, { http, status, fields }]) => {
    const members = Object.entries(fields)
      .filter(([field]) => !http.split('/').includes(`:${field}`))
      .map(([field, type]) => (type.endsWith('?') ? `${field}?` : field));
    const listed = http.startsWith('GET ') ? `?${members.join('&').replaceAll('?', '=')}` : `{${members.join(', ')}}`;
    const body = members.length === 0 ? '' : ` \`${listed}\``;
    const effect = DESCRIPTIONS[name as OperationName];
    return `| \`${name}\` | \`${http.replace(/:(\w+)/g, '{$1}')}\`${body} | ${status} | ${effect} |`;
  });
  return ['| Operation | Request | Status | Effect |', '| --- | --- | --- | --- |', ...rows].join('\n');
}

test.each([
  ['topics', { ...TOPIC_OPERATIONS, ...CURSOR_OPERATIONS }],
  ['nodes', { ...NODE_OPERATIONS, ...REPLICA_OPERATIONS }],
  ['balance', BALANCE_OPERATIONS],
  ['groups', GROUP_OPERATIONS],
  ['queues', QUEUE_OPERATIONS],
  ['streams', STREAM_OPERATIONS],
  ['later', LATER_OPERATIONS],
  ['outboxes', OUTBOX_OPERATIONS],
  ['transactions', TRANSACTION_OPERATIONS],
  ['schedules', SCHEDULE_OPERATIONS],
  ['access', ACCESS_OPERATIONS],
])('docs/http.md lists the operations on %s', (name, operations) => {
  expectPart({ document: 'docs/http.md', name, writer: 'src/protocol/operations.ts' }, operationsText(operations));
});
