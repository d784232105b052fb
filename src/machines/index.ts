/** What other folders use of src/machines. */
export * from './catalog/access.ts';
export * from './catalog/catalog.ts';
export * from './catalog/members.ts';
export * from './layout.ts';
export * from './machine.ts';
