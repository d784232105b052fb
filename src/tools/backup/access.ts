/** Copies users and issuers to another cluster. The hashes of the tokens are included, so the tokens work there too. */

import { unlessChanged } from '../../base/replaced.ts';
import type { Client, ExportedUser, IssuerSettings } from '../../client/index.ts';
import { inOrder } from '../copy/concurrently.ts';
import { ignoring } from '../copy/refusal.ts';

export interface SavedAccess {
  readonly users: readonly ExportedUser[];
  readonly issuers: readonly IssuerSettings[];
}

const EXPORTS_AHEAD = 16;

export async function exportAccess({ admin }: Client, clusterId: string): Promise<SavedAccess> {
  const names: string[] = [];
  for await (const { name } of admin.listUsers()) names.push(name);
  const users: ExportedUser[] = [];
  // A user may be deleted in the meantime.
  const exported = inOrder(names, EXPORTS_AHEAD, (name) => admin.exportUser(name).catch(ignoring('NOT_FOUND')));
  for await (const user of exported) if (user !== undefined) users.push(user);
  const issuers: IssuerSettings[] = [];
  // An issuer's audience defaults to the cluster id, which differs in the importing cluster, so it is made explicit.
  for await (const issuer of admin.listIssuers()) issuers.push({ ...issuer, aud: issuer.aud ?? clusterId });
  return { users, issuers };
}

/** Creates the users and issuers whose names the cluster does not have. @returns those. */
export async function importAccess(
  { admin }: Client,
  saved: SavedAccess,
  warn: (line: string) => void,
): Promise<SavedAccess> {
  const known = { users: new Set<string>(), issuers: new Set<string>() };
  for await (const { name } of admin.listUsers()) known.users.add(name);
  for await (const { name } of admin.listIssuers()) known.issuers.add(name);
  const created = new Set<object>();
  for (const user of saved.users.filter(({ name }) => !known.users.has(name))) {
    if (await unlessChanged(admin.importUser({ ...user, version: 'new' }))) created.add(user);
  }
  for (const issuer of saved.issuers.filter(({ name }) => !known.issuers.has(name))) {
    if (await unlessChanged(admin.setIssuer({ ...issuer, version: 'new' }))) created.add(issuer);
  }
  const kept = [...saved.users, ...saved.issuers].filter((row) => !created.has(row));
  if (kept.length > 0) warn(`The cluster has these already, and they stay as they are: ${namesOf(kept).join(', ')}`);
  const isCreated = (row: object): boolean => created.has(row);
  return { users: saved.users.filter(isCreated), issuers: saved.issuers.filter(isCreated) };
}

export function namesOf(rows: readonly { readonly name: string }[]): readonly string[] {
  return rows.map(({ name }) => name);
}
