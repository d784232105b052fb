/**
 * Who counts as unreachable when an entry is asked for: every other replica, until it has answered or is known to be
 * gone.
 */
import { describe, expect, test } from 'vitest';
import type { PeerDescription } from '../../src/cluster/peers.ts';
import { CATALOG_GROUP, Catalog, type CatalogCommand } from '../../src/machines/catalog/catalog.ts';
import { type CatalogMember, foundingMember } from '../../src/machines/catalog/members.ts';
import { EntryRequests } from '../../src/node/entry-requests.ts';
import { type EntryId, encodeFirstEntry, type LogEntry } from '../../src/partition/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { SimTime, simEnv } from '../broker/support/sim-env.ts';

const IDS = ['n1', 'n2', 'n3', 'n4'] as const;
const WANTED = { index: 17, witness: { index: 16, term: 2 } };
const env = simEnv(new SimTime(), 1, [], { isOver: false, skewMs: 0 });

function catalogOf(...commands: readonly CatalogCommand[]): Catalog {
  const catalog = new Catalog();
  const nodes = IDS.map((id) => ({ id, diskUuid: `disk of ${id}` }));
  for (const command of [{ kind: 'birth', clusterId: 'c', nodes } as const, ...commands]) {
    expect(catalog.apply(command, { index: 1, appendTimeMs: 0 })).toBe('done');
  }
  return catalog;
}

/** A node that trimmed what it is asked for. */
function trimmedOn(nodeId: string, catalog: Catalog, committed?: EntryId): EntryRequests {
  return responder(nodeId, catalog, 'trimmed', committed);
}

function responder(
  nodeId: string,
  catalog: Catalog,
  found: 'trimmed' | { entry: LogEntry; isCommitted: boolean },
  committed?: EntryId,
): EntryRequests {
  const host = {
    catalog,
    members: catalog.nodes,
    canSupply: () => true,
    committed: () => committed,
    readEntry: async () => found,
  };
  const peers = { list: [], call: () => Promise.reject(new LogError('CONNECTION')), learn: () => undefined };
  return new EntryRequests({ nodeId, dependencies: { env, peers }, host });
}

/** Node n1, whose catalog is closed unless one is given. Only the peers in `up` are reachable. */
function asking(
  up: ReadonlyMap<string, EntryRequests>,
  members: readonly CatalogMember[] = [],
  catalog = new Catalog(),
): EntryRequests {
  const unknown = {
    diskUuid: undefined,
    clusterId: undefined,
    clientUrl: undefined,
    version: undefined,
    featureLevel: undefined,
  };
  const list: PeerDescription[] = IDS.filter((id) => id !== 'n1').map((id) => {
    return { id, peerAddress: id, isUp: up.has(id), ...unknown };
  });
  const call = async (id: string, _method: string, body: readonly Uint8Array[]): Promise<Uint8Array> => {
    return Buffer.concat(await up.get(id)!.calls['fetch-entry']!.answer('n1', Buffer.concat(body)));
  };
  const learn = (id: string, peerAddress: string): void => {
    list.push({ id, peerAddress, isUp: up.has(id), ...unknown });
  };
  const host = {
    catalog,
    members,
    canSupply: () => false,
    committed: () => undefined,
    readEntry: async () => undefined,
  };
  return new EntryRequests({ nodeId: 'n1', dependencies: { env, peers: { list, call, learn } }, host });
}

describe('of the catalog, as far as it was replayed', () => {
  const added: CatalogMember = { ...foundingMember({ id: 'n5', diskUuid: 'disk of n5' }), peerAddress: 'n5:1' };

  test('a member that was added receives the request too, although only the catalog knows it', async () => {
    const up = new Map(['n2', 'n3', 'n4'].map((id) => [id, trimmedOn(id, catalogOf())]));
    const told = await asking(up, [added]).fetch(CATALOG_GROUP, WANTED);
    expect(told).toEqual({ entry: undefined, unreachable: ['n5'], isTrimmed: true });
    up.set('n5', trimmedOn('n5', catalogOf()));
    const heard = await asking(up, [added]).fetch(CATALOG_GROUP, WANTED);
    expect(heard).toEqual({ entry: undefined, unreachable: [], isTrimmed: true });
  });

  test('a member that did not receive the request has not lost the entry', async () => {
    const founder = foundingMember({ id: 'n0', diskUuid: 'disk of n0' });
    const up = new Map(['n2', 'n3', 'n4'].map((id) => [id, trimmedOn(id, catalogOf())]));
    const told = await asking(up, [founder]).fetch(CATALOG_GROUP, WANTED);
    expect(told).toEqual({ entry: undefined, unreachable: ['n0'], isTrimmed: true });
  });
});

describe('of an entry that no peer supplies', () => {
  test('return the last entry that any peer knows to be committed', async () => {
    const told = [undefined, { index: 12, term: 2 }, { index: 9, term: 2 }];
    const up = new Map(['n2', 'n3', 'n4'].map((id, at) => [id, trimmedOn(id, catalogOf(), told[at])]));
    expect(await asking(up).fetch(CATALOG_GROUP, WANTED)).toMatchObject({ committed: { index: 12, term: 2 } });
  });

  test('a node that left while the asking one was away is not waited for', async () => {
    const left = catalogOf({ kind: 'remove-node', id: 'n4' }, { kind: 'node-gone', id: 'n4' });
    const up = new Map(['n2', 'n3'].map((id) => [id, trimmedOn(id, left)]));
    expect(await asking(up).fetch(CATALOG_GROUP, WANTED)).toEqual({
      entry: undefined,
      unreachable: [],
      isTrimmed: true,
    });
  });

  test('a member that is down, or on its way out, is', async () => {
    const leaving = catalogOf({ kind: 'remove-node', id: 'n4' });
    for (const catalog of [catalogOf(), leaving]) {
      const up = new Map(['n2', 'n3'].map((id) => [id, trimmedOn(id, catalog)]));
      const supply = await asking(up).fetch(CATALOG_GROUP, WANTED);
      expect(supply).toEqual({ entry: undefined, unreachable: ['n4'], isTrimmed: true });
    }
  });
});

test('a node that a partition moves to, or was to move to, may be the only one that holds the entry', async () => {
  const create = { kind: 'create-topic', name: 't', partitions: 1, replicas: 3, retention: {} } as const;
  const moving = [create, { kind: 'remove-node', id: 'n3' }] as const;
  const givenUp = [...moving, { kind: 'remove-node', id: 'n4' }] as const;
  for (const commands of [moving, givenUp]) {
    const catalog = catalogOf(...commands);
    const up = new Map(['n2', 'n3'].map((id) => [id, trimmedOn(id, catalog)]));
    expect(await asking(up, catalog.nodes, catalog).fetch(1, WANTED)).toMatchObject({ unreachable: ['n4'] });
    up.set('n4', trimmedOn('n4', catalog));
    expect(await asking(up, catalog.nodes, catalog).fetch(1, WANTED)).toMatchObject({ unreachable: [] });
  }
});

describe('the majority for a repair', () => {
  const without = (id: string) => catalogOf({ kind: 'remove-node', id }, { kind: 'node-gone', id });

  async function isReached(catalogs: Record<string, Catalog>, groupId = CATALOG_GROUP) {
    const membership = { voters: IDS, votersOutgoing: [], learners: [] };
    const entry = encodeFirstEntry({ groupId, appendTimeMs: 1, membership, birth: undefined });
    const up = new Map(
      Object.entries(catalogs).map(([id, catalog]) => [id, responder(id, catalog, { entry, isCommitted: true })]),
    );
    const supply = await asking(up).fetch(groupId, { index: 1, witness: { index: 1, term: 1 } }, 'majority');
    return supply.entry !== undefined;
  }

  test('of the catalog excludes a removed node that is still a configured peer', async () => {
    expect(await isReached({ n2: catalogOf(), n3: catalogOf() })).toBe(false);
    expect(await isReached({ n2: without('n4') })).toBe(false);
    expect(await isReached({ n2: without('n4'), n3: without('n4') })).toBe(true);
  });

  test("excludes a removed node's copy, whichever node responds first", async () => {
    expect(await isReached({ n2: catalogOf(), n3: without('n2') })).toBe(false);
    expect(await isReached({ n2: without('n3'), n3: catalogOf() })).toBe(false);
  });

  test('of a partition does not shrink when a node is removed', async () => {
    expect(await isReached({ n2: without('n4'), n3: without('n4') }, 1)).toBe(false);
    expect(await isReached({ n2: catalogOf(), n3: catalogOf(), n4: catalogOf() }, 1)).toBe(true);
  });
});
