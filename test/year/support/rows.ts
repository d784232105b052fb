/** Counts the rows of all tables in memory, without knowing them: a new table is covered as soon as it exists. */
import { Session } from 'node:inspector';

type Field = readonly [name: string, value: unknown];
type Owned = readonly [owner: string, value: object];

/**
 * The rows of these classes count for the field that holds them. Most are general-purpose. ProducerRows reaches the
 * same rows through several fields, whose separate counts would depend on the order of the last appends.
 */
const CONTAINERS = new Set(['DueQueue', 'Fifo', 'OffsetMap', 'OffsetSet', 'ProducerRows', 'RunList']);
/** The inspector reaches the objects of this module only through a global. */
const SLOT = 'logdriveInspected';

/**
 * Adds up the sizes of the arrays, maps and sets that `roots` reach.
 * @returns the sums by the class and field that own them, such as `Audit.#waiting`.
 */
export function countRows(roots: readonly object[], isExcluded: (value: object) => boolean): Map<string, number> {
  const rows = new Map<string, number>();
  for (const [owner, value] of reachable(roots, isExcluded)) {
    if (isTable(value)) rows.set(owner, (rows.get(owner) ?? 0) + [...value.values()].length);
  }
  return rows;
}

/** The instance of a class that is nearest to `root`. */
export function findPart<Part>(root: object, type: new (...parameters: never[]) => Part): Part {
  for (const [, value] of reachable([root], () => false)) if (value instanceof type) return value;
  throw new Error(`no ${type.name} can be reached`);
}

/** Follows fields, including private ones. Yields each object once, with the field of the class that owns it. */
function* reachable(roots: readonly object[], isExcluded: (value: object) => boolean): Generator<Owned> {
  const seen = new Set<object>();
  const queue: Owned[] = [];
  const visit = (owner: string, value: unknown): void => {
    if (typeof value !== 'object' || value === null || seen.has(value) || ArrayBuffer.isView(value)) return;
    seen.add(value);
    if (!isExcluded(value)) queue.push([owner, value]);
  };
  for (const root of roots) visit('root', root);
  const session = new Session();
  session.connect();
  try {
    for (const [owner, value] of queue) {
      yield [owner, value];
      if (isTable(value)) {
        for (const member of value.values()) visit(owner, member);
      } else if (value.constructor === Object || value.constructor === undefined) {
        for (const [, member] of publicFields(value)) visit(owner, member);
      } else {
        const fields = [...publicFields(value), ...privateFields(session, value)];
        const type = value.constructor.name;
        for (const [name, member] of fields) visit(CONTAINERS.has(type) ? owner : `${type}.${name}`, member);
      }
    }
  } finally {
    session.disconnect();
    Reflect.deleteProperty(globalThis, SLOT);
  }
}

function isTable(value: object): value is { values(): Iterable<unknown> } {
  return Array.isArray(value) || value instanceof Map || value instanceof Set;
}

/** Getters are not called. */
function publicFields(object: object): Field[] {
  return Object.entries(Object.getOwnPropertyDescriptors(object)).map(([name, { value }]) => [name, value]);
}

function privateFields(session: Session, object: object): Field[] {
  if (!declaresPrivateFields(object.constructor)) return [];
  Reflect.set(globalThis, SLOT, object);
  const { objectId } = post<{ result: Remote }>(session, 'Runtime.evaluate', { expression: SLOT }).result;
  const { privateProperties = [] } = post<{ privateProperties?: { name: string; value?: Remote }[] }>(
    session,
    'Runtime.getProperties',
    { objectId, ownProperties: true },
  );
  const fields = privateProperties.filter(({ value }) => value?.type === 'object' && value.objectId !== undefined);
  if (fields.length === 0) return [];
  post(session, 'Runtime.callFunctionOn', {
    objectId,
    functionDeclaration: `(...values) => void (globalThis.${SLOT} = values)`,
    arguments: fields.map(({ value }) => ({ objectId: value?.objectId })),
  });
  const values: unknown[] = Reflect.get(globalThis, SLOT);
  return fields.map(({ name }, at) => [name, values[at]]);
}

/** The inspector is slow, so it is not asked about other classes. */
function declaresPrivateFields(type: object | null): boolean {
  return typeof type === 'function' && (/#\w/.test(String(type)) || declaresPrivateFields(Object.getPrototypeOf(type)));
}

interface Remote {
  readonly type: string;
  readonly objectId?: string;
}

/** A session within the process responds synchronously. */
function post<Result>(session: Session, method: string, parameters: object): Result {
  let response: { error: Error | null; result: unknown } | undefined;
  session.post(method, parameters, (error, result) => {
    response = { error, result };
  });
  if (response?.error !== null) throw new Error(`${method} failed`, { cause: response?.error });
  return response.result as Result;
}
