/**
 * Conditional changes of users and issuers. Without the expected version, a read-modify-write would undo a concurrent
 * change by another administrator.
 *
 * The catalog's leader compares the version before it appends the command. It has one such change in flight and has
 * applied all earlier ones, so no other change can come between them in the log, and applying a command is the same in
 * every release. If the leadership ends meanwhile, the entry keeps its index or is discarded.
 */

import { createHash } from 'node:crypto';
import type { AccessCommand, AccessState, StoredUser } from '../machines/index.ts';
import { type IssuerSettings, LogError } from '../protocol/index.ts';

/** The version that requires that no row has this name. */
const NEW = 'new';
const VERSION_CHARS = 16;

type Row = StoredUser | IssuerSettings;
const VERSIONS = new WeakMap<Row, string>();

/** Returns a hash of the row's content. It is the same on every node, and undoing a change restores it. */
export function versionOf(row: Row): string {
  let version = VERSIONS.get(row);
  if (version === undefined) {
    version = createHash('sha256').update(JSON.stringify(row)).digest('hex').slice(0, VERSION_CHARS);
    VERSIONS.set(row, version);
  }
  return version;
}

/** Returns the version of each row by its name. */
export function versionsOf(rows: readonly Row[]): Readonly<Record<string, string>> {
  return Object.fromEntries(rows.map((row) => [row.name, versionOf(row)]));
}

/**
 * Whether the command has to be appended. It need not be if it would change nothing, as when a client retries after a
 * lost response.
 * @throws LogError VERSION_CONFLICT
 */
export function mustChange({ users, issuers }: AccessState, command: AccessCommand, ifVersion: string): boolean {
  if (command.kind === 'set-issuer') return mustReplace(issuers, command.issuer, ifVersion);
  if (command.kind !== 'set-user') return true;
  const { name, rights, quota, tokens } = command;
  const known = users.find((user) => user.name === name);
  return mustReplace(users, { name, rights, quota, tokens: tokens ?? known?.tokens ?? [] }, ifVersion);
}

function mustReplace(rows: readonly Row[], wanted: Row, ifVersion: string): boolean {
  const row = rows.find(({ name }) => name === wanted.name);
  const version = row === undefined ? NEW : versionOf(row);
  if (version === ifVersion) return true;
  if (version === versionOf(wanted)) return false;
  const what = row === undefined ? 'was deleted' : ifVersion === NEW ? 'exists' : 'was changed';
  throw new LogError('VERSION_CONFLICT', `"${wanted.name}" ${what} meanwhile. Read it again, then decide.`);
}
