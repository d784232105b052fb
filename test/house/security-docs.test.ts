/** docs/security.md lists the permission that each operation needs. `UPDATE_DOCS=1` regenerates the list. */
import { expect, test } from 'vitest';
import { OPERATIONS, type Permission, RECORD_PERMISSIONS } from '../../src/protocol/index.ts';
import { expectPart } from '../support/document-part.ts';
import { PERMISSIONS } from './permissions.ts';

test('docs/security.md lists what each operation needs', () => {
  const needed: readonly (readonly [string, Permission])[] = [
    ...Object.entries(RECORD_PERMISSIONS),
    ...Object.entries(OPERATIONS).map(([name, { permission }]) => [name, permission] as const),
  ];
  expect(needed.filter(([, permission]) => !(permission in PERMISSIONS))).toEqual([]);
  const rows = Object.entries(PERMISSIONS).flatMap(([permission, what]) => {
    const names = needed.flatMap(([name, its]) => (its === permission ? [`\`${name}\``] : []));
    return names.length === 0 ? [] : [`| ${what} | ${names.join(', ')} |`];
  });
  const text = ['| Needs | Operations |', '| --- | --- |', ...rows].join('\n');
  expectPart({ document: 'docs/security.md', name: 'permissions', writer: 'src/protocol/operations.ts' }, text);
});
