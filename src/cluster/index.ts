/** What other folders use of src/cluster. */
export * from './bootstrap.ts';
export * from './call-codec.ts';
export * from './call-fields.ts';
export * from './call-server.ts';
export * from './call-table.ts';
export * from './calls.ts';
export * from './cluster-clock.ts';
export * from './current-catalog.ts';
export * from './gossip.ts';
export * from './leaders.ts';
export * from './node-heartbeats.ts';
export * from './peers.ts';
