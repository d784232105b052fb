/**
 * The claims in the store of an archive, as nodes and commands read them. A claim is a small object:
 *
 *   name     claim-<disk UUID>-<run>-<count, 10 digits>-<node id>
 *   content  the lineage, as JSON: [[run, count], ...]
 *
 * A run is a random token of one process, and the count rises with each renewal. A lineage has the last count of each
 * recent run on one data directory. So it covers the earlier claims of that directory, and no claim that another copy
 * of the directory has made since the copying.
 */
import { type Store, type StoredObject, StoreError } from './store.ts';

const PREFIX = 'claim-';
const NAME = /^claim-([0-9a-f]{32})-([0-9a-f]{16})-(\d{10})-([\w.-]+)$/;
const CONTENT_BYTES_MAX = 64 * 1024;

/** The oldest run comes first. */
export type Lineage = readonly (readonly [run: string, count: number])[];

export interface ClaimKey {
  readonly disk: string;
  readonly run: string;
  readonly count: number;
  readonly node: string;
}

export type Claim = ClaimKey & StoredObject;

export function claimName({ disk, run, count, node }: ClaimKey): string {
  return `${PREFIX}${disk}-${run}-${String(count).padStart(10, '0')}-${node}`;
}

/** Returns undefined for the name of anything else. */
export function parseClaimName(name: string): ClaimKey | undefined {
  const [, disk, run, count, node] = NAME.exec(name) ?? [];
  return node === undefined ? undefined : { disk: disk!, run: run!, count: Number(count), node };
}

export function covers(lineage: Lineage, claim: ClaimKey): boolean {
  return lineage.some(([run, count]) => run === claim.run && count >= claim.count);
}

/** @throws StoreError */
export async function claimsIn(store: Store): Promise<readonly Claim[]> {
  const claims: Claim[] = [];
  for await (const stored of store.list('', PREFIX)) {
    const key = parseClaimName(stored.name);
    if (key !== undefined) claims.push({ ...key, ...stored });
  }
  return claims;
}

/**
 * Returns the nodes whose data directory was copied or set back: none of its claims covers all the others.
 * @throws StoreError
 */
export async function contestedNodes(store: Store, claims: readonly Claim[]): Promise<readonly string[]> {
  const nodes: string[] = [];
  for (const ofDisk of Map.groupBy(claims, ({ disk }) => disk).values()) {
    if (!(await areRelated(store, ofDisk))) nodes.push(ofDisk[0]!.node);
  }
  return nodes;
}

async function areRelated(store: Store, claims: readonly Claim[]): Promise<boolean> {
  // A lock keeps many claims of a run. Only the last of them can cover the others.
  const runs = Map.groupBy(claims, ({ run }) => run);
  if (runs.size <= 1) return true;
  for (const ofRun of runs.values()) {
    const claim = ofRun.reduce((last, each) => (each.count > last.count ? each : last));
    const lineage = await lineageOf(store, claim);
    if (lineage !== undefined) {
      if (claims.every((other) => covers(lineage, other))) return true;
      continue;
    }
    // The claim was renewed after the listing. Its successor decides.
    const listed = (await claimsIn(store)).filter(({ disk }) => disk === claim.disk);
    if (!listed.some(({ name }) => name === claim.name)) return await areRelated(store, listed);
  }
  return false;
}

/** Returns undefined if the claim is gone. A damaged claim covers nothing. */
async function lineageOf(store: Store, { name, bytes }: Claim): Promise<Lineage | undefined> {
  if (bytes === 0 || bytes > CONTENT_BYTES_MAX) return [];
  try {
    const content: unknown = JSON.parse((await store.read(name, 0, bytes)).toString());
    return Array.isArray(content) && content.every(Array.isArray) ? (content as unknown as Lineage) : [];
  } catch (error) {
    if (error instanceof StoreError && error.kind === 'missing') return undefined;
    if (error instanceof SyntaxError) return [];
    throw error;
  }
}
