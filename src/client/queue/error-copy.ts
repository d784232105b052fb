/**
 * The attempt in which a step throws gets the step's own error, and later attempts get a stored copy. The copy gives
 * the same answers as the error, or reports the question: it is stored with a list of the classes and members that it
 * lacks, and reports each use of those.
 *
 * A step that lists `Error` accepts the loss of classes instead. Every attempt then gets a copy, even the first.
 */
import { captureError } from '../../base/error-info.ts';
import { isErrorObject } from '../../protocol/index.ts';
import type { ErrorClass } from './job.ts';
import { decodeStored, ERROR_CLASSES, encodeStored } from './stored-value.ts';

export interface ErrorCopy {
  /** The thrown value is the `cause`. A worker of 0.11.0 cannot decode an Error, and so fails its attempt. */
  readonly error: Error;
  readonly losses: readonly Loss[];
}

/** A member that the copy lacks, or only the class or the marks of that member. */
interface Loss {
  /** The names that lead from `error` to the member. */
  readonly path: readonly string[];
  readonly class?: LostClass;
  readonly marks?: readonly Mark[];
}

/** A scalar under a key of Symbol.for(). Libraries such as undici recognize their errors by it, and not by a class. */
type Mark = readonly [key: string, value: unknown];

interface LostClass {
  readonly name: string;
  /** The names of the classes between this one and the class of the copy, nearest first. */
  readonly bases?: readonly string[];
  readonly members: readonly string[];
  /** The names of this class and its bases under which the step has listed only unrelated classes. */
  readonly namesakes?: readonly string[];
}

/** @param use What the handler has asked for, and what it can do instead. */
type OnUse = (use: string) => void;

/** A larger error keeps only what a dead letter keeps of it. */
const ERROR_BYTES_MAX = 64 * 1024;

const MARK_TYPES: readonly string[] = ['boolean', 'number', 'string'];

/** @param listed The `errors` of the step. */
export function copyOfThrown(thrown: unknown, listed: readonly ErrorClass[]): ErrorCopy {
  try {
    const whole = copyOf(thrown, thrown, listed);
    if (encodeStored(whole).length <= ERROR_BYTES_MAX) return whole;
  } catch {
    // A getter of the error has thrown. The summary reads fewer members, and guards each read.
  }
  return copyOf(Object.assign(new Error(), captureError(thrown)), thrown, listed);
}

function copyOf(cause: unknown, thrown: unknown, listed: readonly ErrorClass[]): ErrorCopy {
  const wrapper = Object.assign(new Error('', { cause }), { stack: '' });
  // The errors of HTTP clients hold their requests, with credentials, as plain objects.
  const keepsObjects = (each: Error): boolean =>
    [Error, ...ERROR_CLASSES.values(), ...listed].some(({ name }) => name === each.constructor?.name);
  const { error } = decodeStored(encodeStored({ error: wrapper }, keepsObjects)) as ErrorCopy;
  return { error, losses: lossesOf(error.cause, () => thrown, ['cause'], listed) };
}

/** Lists the losses of a member before those of its parts. */
function lossesOf(
  copy: unknown,
  readOriginal: () => unknown,
  path: readonly string[],
  listed: readonly ErrorClass[],
): readonly Loss[] {
  try {
    const original = readOriginal();
    if (typeof copy !== 'object' || copy === null) return Object.is(copy, original) ? [] : [{ path }];
    if (ArrayBuffer.isView(copy)) return [];
    const whole = original as object;
    const names = isErrorObject(whole) ? Object.getOwnPropertyNames(whole) : Object.keys(whole);
    const parts = names
      .filter((name) => name !== 'stack')
      .flatMap((name) => lossesOf(Reflect.get(copy, name), () => Reflect.get(whole, name), [...path, name], listed));
    // An item cannot be hidden from a logger, so the whole array counts as lost.
    if (Array.isArray(copy) && parts.some((part) => isMissing(part) && part.path.length === path.length + 1)) {
      return [{ path }];
    }
    if (!isErrorObject(whole)) return parts;
    const marks = marksOf(whole);
    const lost = lostClassOf(whole, copy, listed);
    if (marks.length === 0 && lost === undefined) return parts;
    return [{ path, ...(lost && { class: lost }), ...(marks.length > 0 && { marks }) }, ...parts];
  } catch {
    // A getter has thrown, or a proxy is revoked.
    return [{ path }];
  }
}

function isMissing(loss: Loss): boolean {
  return loss.class === undefined && loss.marks === undefined;
}

function marksOf(error: Error): readonly Mark[] {
  const symbols = new Set([error, ...prototypesOf(error)].flatMap((each) => Object.getOwnPropertySymbols(each)));
  return [...symbols].flatMap((symbol): Mark[] => {
    const key = Symbol.keyFor(symbol);
    if (key === undefined) return [];
    const value: unknown = Reflect.get(error, symbol);
    return MARK_TYPES.includes(typeof value) ? [[key, value]] : [];
  });
}

function lostClassOf(error: Error, copy: object, listed: readonly ErrorClass[]): LostClass | undefined {
  // Classes are compared by name, because a test runner may have a second realm.
  const name = error.constructor?.name;
  if (name === copy.constructor.name) return undefined;
  const prototypes = prototypesOf(error);
  const members = prototypes.flatMap((each) => Object.getOwnPropertyNames(each)).filter((each) => !(each in copy));
  const kept = prototypesOf(copy).map((each) => each.constructor.name);
  const bases = prototypes.map((each) => each.constructor.name).filter((each) => ![name, ...kept].includes(each));
  const namesakes = [name, ...bases].filter((base) => {
    const named = listed.filter((each) => each.name === base);
    return named.length > 0 && !named.some((each) => prototypes.includes(each.prototype));
  });
  return { name, ...(bases.length > 0 && { bases }), members, ...(namesakes.length > 0 && { namesakes }) };
}

function prototypesOf(value: object): readonly object[] {
  const prototype: object | null = Object.getPrototypeOf(value);
  return prototype === null ? [] : [prototype, ...prototypesOf(prototype)];
}

/** Whether a step with these `errors` throws a copy in every attempt. */
export function acceptsCopies(classes: readonly ErrorClass[]): boolean {
  return classes.includes(Error);
}

/** Returns the copy of the thrown value. Each error in it gets its class again, if that is one of `classes`. */
export function restoreThrown({ error, losses }: ErrorCopy, classes: readonly ErrorClass[], onUse: OnUse): unknown {
  // No logger may read these, so their missing fields can stay enumerable, and report a spread too.
  const watched = new Set<object>();
  for (const loss of losses) {
    const { path, class: lost, marks = [] } = loss;
    const owner = path.slice(0, -1).reduce<object>((part, name) => Reflect.get(part, name), error);
    const name = path.at(-1)!;
    const shown = ['error', ...path.slice(1)].join('.');
    if (isMissing(loss)) {
      const use = `${shown}, which is not stored. Catch the error inside the step, and return the data that you need`;
      watchMember(owner, name, () => onUse(use), watched.has(owner));
      continue;
    }
    const copy: object = Reflect.get(owner, name);
    for (const [key, value] of marks) {
      Object.defineProperty(copy, Symbol.for(key), { value, configurable: true, writable: true });
    }
    if (lost === undefined) continue;
    const matches = classesFor(lost, classes);
    const isAccepted = matches.length === 0 && acceptsCopies(classes);
    if (matches.length === 1) Object.setPrototypeOf(copy, matches[0]!.prototype);
    else if (!isAccepted) {
      watchClass(copy, lost, () => onUse(useOfClass(shown, lost, matches)));
      watched.add(copy);
    }
  }
  return error.cause;
}

/** The classes that can take the place of a lost class. There are several only if they share a name. */
function classesFor(lost: LostClass, listed: readonly ErrorClass[]): readonly ErrorClass[] {
  const { name, bases = [], namesakes = [] } = lost;
  const takesBases = acceptsCopies(listed);
  const known = new Set([DOMException, ...listed, ...(takesBases ? ERROR_CLASSES.values() : [])]);
  const classes = [...known].filter((each) => !namesakes.includes(each.name));
  const nearest = takesBases ? [name, ...bases].find((base) => classes.some((each) => each.name === base)) : name;
  return classes.filter((each) => each.name === nearest);
}

function useOfClass(shown: string, { name, namesakes = [] }: LostClass, matches: readonly ErrorClass[]): string {
  const sharedName = namesakes.includes(name) ? name : matches[0]?.name;
  if (sharedName !== undefined) {
    return (
      `the class of ${shown}, which is stored only by name. Several classes have the name "${sharedName}", so test a ` +
      'field of the error instead, or catch the error inside the step'
    );
  }
  return (
    `the class of ${shown}, which is not stored. Every instanceof and most loggers use the class. Name the class, as ` +
    `in job.step(name, run, { errors: [${name}] }), or pass { errors: [Error] } to get a plain Error in every attempt`
  );
}

/** Reports each `instanceof`, and each read of the members of the missing class. */
function watchClass(copy: object, lost: LostClass, onUse: () => void): void {
  const prototype = Object.create(Object.getPrototypeOf(copy));
  for (const name of ['constructor', ...lost.members]) watchMember(prototype, name, onUse);
  const getPrototypeOf = (): object => {
    onUse();
    return Object.getPrototypeOf(prototype);
  };
  Object.setPrototypeOf(copy, new Proxy(prototype, { getPrototypeOf }));
}

function watchMember(owner: object, name: string, onUse: () => void, enumerable = false): void {
  const stored: unknown = Reflect.get(owner, name);
  Object.defineProperty(owner, name, {
    configurable: true,
    enumerable,
    get(): unknown {
      onUse();
      return stored;
    },
    set(value: unknown): void {
      Object.defineProperty(this, name, { value, configurable: true, enumerable: true, writable: true });
    },
  });
}
