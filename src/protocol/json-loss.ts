/** Finds the parts of an application's value that JSON.stringify() would silently replace with `{}` or null. */

/** The contents of these objects are not in their enumerable fields, even if they have some. */
const OPAQUE_KINDS: ReadonlySet<string> = new Set(['Map', 'Set', 'Promise']);

/** The built-in type of an object. Unlike `instanceof`, it also works for another realm, such as a test runner's. */
export function kindOf(value: object): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

export function isErrorObject(value: object): value is Error {
  return value instanceof Error || kindOf(value) === 'Error';
}

/** Whether an object, of any realm, is an instance of no class. */
export function isPlainObject(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Names an object whose enumerable fields do not hold its contents. Returns undefined for any other object. */
export function opaqueObject(value: object): string | undefined {
  if (isPlainObject(value)) return undefined;
  const isOpaque =
    OPAQUE_KINDS.has(kindOf(value)) ||
    isErrorObject(value) ||
    ArrayBuffer.isView(value) ||
    (Object.keys(value).length === 0 && hasMembers(Object.getPrototypeOf(value)));
  return isOpaque ? `an instance of ${value.constructor?.name || kindOf(value)}` : undefined;
}

/** An instance without fields can have private state only if its class has a method or a getter to read it. */
function hasMembers(prototype: object): boolean {
  const parent: object | null = Object.getPrototypeOf(prototype);
  return parent !== null && (Reflect.ownKeys(prototype).some((name) => name !== 'constructor') || hasMembers(parent));
}
