/** The table of operations. */
import { describe, expect, test } from 'vitest';
import { checkedFields, type Fields, isOperation, OPERATIONS, type OperationName } from '../../src/protocol/index.ts';

const rows = Object.entries(OPERATIONS);

describe('the table of operations', () => {
  test('has one row a route, and every field of the path among the fields', () => {
    expect(new Set(rows.map(([, { http }]) => http)).size).toBe(rows.length);
    for (const [, { http, fields }] of rows) {
      for (const [, field] of http.matchAll(/:(\w+)/g)) expect(Object.keys(fields)).toContain(field);
    }
  });

  test.each<[OperationName, Fields, string]>([
    ['trim', { topic: 'a', before: 1, partitoin: 1 }, 'partitoin'],
    ['trim', { topic: 'a' }, 'before'],
    ['trim', { topic: 'a', before: '1' }, 'before'],
    ['trim', { topic: '', before: 1 }, 'topic'],
    ['trim', { topic: 'a', before: 1, partition: null }, 'partition'],
    ['setReplicas', { topic: 'a', replicas: 0 }, 'replicas'],
    ['createTopic', { name: 'a', retention: { maxAgeMs: 0 } }, 'retention.maxAgeMs'],
    ['createTopic', { name: 'a', compaction: { ttl: 1 } }, 'ttl'],
    ['createTopic', { name: 'a', firstOffsets: [1, -1] }, 'firstOffsets'],
    ['drainNode', { node: 'n1', drained: 1 }, 'drained'],
  ])('refuses fields of %s that it does not know: %j', (name, fields, says) => {
    const refusal = expect.objectContaining({ code: 'INVALID', message: expect.stringContaining(says) });
    expect(() => checkedFields(name, fields)).toThrow(refusal);
  });

  test('knows its own names and no others', () => {
    for (const [name] of rows) expect(isOperation(name)).toBe(true);
    for (const name of ['', 'settopic', '__proto__', 'toString']) expect(isOperation(name)).toBe(false);
  });
});
