/**
 * Redacts requests for the log and the audit. It removes tokens from strings, and removes from URLs the user, the
 * password and the query, which may hold a key.
 */
const ADDRESS = /\b(?:https?|wss?):\/\/[^\s"'`]+/gi;
const USER_TOKEN = /\bld_([0-9a-f]{16})_[\w-]+/g;
const JSON_WEB_TOKEN = /\beyJ[\w-]+\.[\w-]+\.[\w-]*/g;

export function textWithoutSecrets(text: string): string {
  return text
    .replace(ADDRESS, addressWithoutSecrets)
    .replace(USER_TOKEN, 'ld_$1_...')
    .replace(JSON_WEB_TOKEN, 'eyJ...');
}

/** Returns a copy in which every string is redacted. */
export function withoutSecrets<T extends object>(fields: T): T {
  return JSON.parse(JSON.stringify(fields), (_, value: unknown) => {
    return typeof value === 'string' ? textWithoutSecrets(value) : value;
  });
}

function addressWithoutSecrets(address: string): string {
  const hostAt = address.indexOf('://') + 3;
  const pathAt = address.slice(hostAt).search(/[/?#]/);
  const authority = pathAt < 0 ? address.slice(hostAt) : address.slice(hostAt, hostAt + pathAt);
  const path = pathAt < 0 ? '' : address.slice(hostAt + pathAt);
  const queryAt = path.search(/[?#]/);
  const shownPath = queryAt < 0 ? path : `${path.slice(0, queryAt)}?...`;
  return `${address.slice(0, hostAt)}${authority.slice(authority.lastIndexOf('@') + 1)}${shownPath}`;
}
