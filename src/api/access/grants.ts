/** The permissions of an issuer's token: those of the matching grants, limited to those that the token claims. */
import {
  ALL_RIGHTS,
  type Grant,
  includesPattern,
  isCovered,
  NO_RIGHTS,
  type Rights,
  TOPIC_RIGHTS,
} from '../../protocol/index.ts';

type Claims = Readonly<Record<string, unknown>>;

const LISTS = [...TOPIC_RIGHTS, 'names'] as const;

/** Returns the permissions of all grants whose conditions the claims meet. */
export function grantedPermissions(grants: readonly Grant[], claims: Claims): Rights {
  const fitting = fittingGrants(grants, claims);
  if (fitting.some(({ admin }) => admin === true)) return ALL_RIGHTS;
  return {
    ...listsOf((right) => fitting.flatMap((grant) => grant[right] ?? [])),
    ...(fitting.some(({ monitor }) => monitor === true) && { monitor: true }),
  };
}

/** Returns only those values of the claims that meet the conditions of a grant, by path. They earn the same grants. */
export function grantingClaims(grants: readonly Grant[], claims: Claims): Readonly<Record<string, readonly string[]>> {
  const values = new Map<string, readonly string[]>();
  for (const [path, text] of fittingGrants(grants, claims).flatMap(({ when = {} }) => Object.entries(when))) {
    values.set(path, [...new Set([...(values.get(path) ?? []), text])]);
  }
  return Object.fromEntries(values);
}

function fittingGrants(grants: readonly Grant[], claims: Claims): readonly Grant[] {
  return grants.filter(({ when = {} }) =>
    Object.entries(when).every(([path, text]) => valuesAt(claims, path).includes(text)),
  );
}

/** The values of a claim that a condition can match: a string, a boolean, or the items of a list. */
function valuesAt(claims: Claims, path: string): readonly string[] {
  const value = claimAt(claims, path);
  // Only these two claims hold several values in one string (RFC 8693, 4.2).
  if (typeof value === 'string' && (path === 'scope' || path === 'scp')) return value.split(' ');
  const values: readonly unknown[] = Array.isArray(value) ? value : [value];
  return values.flatMap((one) => (typeof one === 'string' || typeof one === 'boolean' ? [String(one)] : []));
}

/** Resolves a path such as `realm_access.roles`. Names may contain dots, and the longest name wins. */
function claimAt(claims: Claims, path: string): unknown {
  if (Object.hasOwn(claims, path)) return claims[path];
  for (let at = path.lastIndexOf('.'); at > 0; at = path.lastIndexOf('.', at - 1)) {
    const [name, rest] = [path.slice(0, at), path.slice(at + 1)];
    if (!Object.hasOwn(claims, name)) continue;
    const inner = claims[name];
    const isObject = typeof inner === 'object' && inner !== null && !Array.isArray(inner);
    return isObject ? claimAt(inner as Claims, rest) : undefined;
  }
  return undefined;
}

/** Returns the intersection of two sets of permissions. */
export function commonPermissions(some: Rights, others: Rights): Rights {
  if (some.admin === true) return others;
  if (others.admin === true) return some;
  return {
    ...listsOf((right) => [
      ...commonNames(some[right], others[right], right === 'names' ? includesNames : includesPattern),
      // `work` includes `jobs`.
      ...(right === 'jobs' ? [...commonNames(some.jobs, others.work), ...commonNames(some.work, others.jobs)] : []),
    ]),
    ...(some.monitor === true && others.monitor === true && { monitor: true }),
  };
}

function listsOf(namesOf: (right: (typeof LISTS)[number]) => readonly string[]): Rights {
  const lists = LISTS.map((right) => [right, [...new Set(namesOf(right))]] as const);
  return lists.every(([, names]) => names.length === 0)
    ? NO_RIGHTS
    : Object.fromEntries(lists.filter(([, names]) => names.length > 0));
}

/** In the permission `names`, a slash is part of a group's name, and does not begin a stream. */
function includesNames(pattern: string, other: string): boolean {
  return isCovered([pattern], other);
}

/** Returns the intersection of two lists of patterns. If two patterns overlap, one of them covers the other. */
function commonNames(
  some: readonly string[] = [],
  others: readonly string[] = [],
  includes: typeof includesPattern = includesPattern,
): readonly string[] {
  return some.flatMap((one) =>
    others.flatMap((other) => (includes(one, other) ? [other] : includes(other, one) ? [one] : [])),
  );
}
