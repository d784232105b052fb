/**
 * Changes of users and issuers that name the version that they change. Who reads a user and then replaces it would
 * otherwise undo what another administrator has changed in between.
 *
 * The leader of the catalog compares, before it appends the command. It has one such change at a time under way, and
 * has applied all earlier ones. So nothing can come between in the log, and what a command does when it is applied is
 * the same for every version of logdrive. If the leadership ends meanwhile, the entry keeps its index or is gone.
 */

import { createHash } from 'node:crypto';
import type { AccessCommand, AccessState, StoredUser } from '../machines/index.ts';
import { type IssuerSettings, LogError } from '../protocol/index.ts';

/** Instead of a version: there must be none of this name. */
const NEW = 'new';
const VERSION_CHARS = 16;

type Row = StoredUser | IssuerSettings;
const VERSIONS = new WeakMap<Row, string>();

/** Stands for what the row has: the same on every node, and the earlier one again after a change back. */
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

export class AccessChanges {
  /** Ends with the last one. */
  #turn: Promise<unknown> = Promise.resolve();

  /** @param change Appends the command, and ends when it is applied. */
  inTurn<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#turn.then(change);
    this.#turn = done.catch(() => undefined);
    return done;
  }
}

/**
 * Whether the command has to be appended: not if all is as it wants already, as when a client repeats a request whose
 * answer was lost.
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
