/**
 * The attempt in which a step throws gets the step's own error, and later attempts get a stored copy. The copy gives
 * the same answers as the error, or reports the question: it is stored with a list of the classes and members that it
 * lacks, and reports each use of those.
 *
 * The language does not reveal which class an `instanceof` asks for, so `instanceof Error` is reported too.
 */
import { captureError } from '../../base/error-info.ts';
import { isErrorObject } from '../../protocol/index.ts';
import type { ErrorClass } from './job.ts';
import { decodeStored, encodeStored } from './stored-value.ts';

export interface ErrorCopy {
  /** The thrown value is the `cause`. A worker of 0.11.0 cannot decode an Error, and so fails its attempt. */
  readonly error: Error;
  readonly losses: readonly Loss[];
}

/** A member that the copy lacks, or only the class of that member. */
interface Loss {
  /** The names that lead from `error` to the member. */
  readonly path: readonly string[];
  readonly class?: { readonly name: string; readonly members: readonly string[] };
}

/** @param use What the handler has asked for, and what it can do instead. */
type OnUse = (use: string) => void;

/** A larger error keeps only what a dead letter keeps of it. */
const ERROR_BYTES_MAX = 64 * 1024;
const INSPECT = Symbol.for('nodejs.util.inspect.custom');

export function copyOfThrown(thrown: unknown): ErrorCopy {
  try {
    const whole = copyOf(thrown, thrown);
    if (encodeStored(whole).length <= ERROR_BYTES_MAX) return whole;
  } catch {
    // A getter of the error has thrown. The summary reads fewer members, and guards each read.
  }
  return copyOf(Object.assign(new Error(), captureError(thrown)), thrown);
}

function copyOf(cause: unknown, thrown: unknown): ErrorCopy {
  const wrapper = Object.assign(new Error('', { cause }), { stack: '' });
  const { error } = decodeStored(encodeStored({ error: wrapper })) as ErrorCopy;
  return { error, losses: lossesOf(error.cause, () => thrown, ['cause']) };
}

/** Lists the losses of a member before those of its parts. */
function lossesOf(copy: unknown, readOriginal: () => unknown, path: readonly string[]): readonly Loss[] {
  try {
    const original = readOriginal();
    if (typeof copy !== 'object' || copy === null) return Object.is(copy, original) ? [] : [{ path }];
    if (ArrayBuffer.isView(copy)) return [];
    const whole = original as object;
    const names = isErrorObject(whole) ? Object.getOwnPropertyNames(whole) : Object.keys(whole);
    const parts = names
      .filter((name) => name !== 'stack')
      .flatMap((name) => lossesOf(Reflect.get(copy, name), () => Reflect.get(whole, name), [...path, name]));
    // Classes are compared by name, because a test runner may have a second realm.
    const name = whole.constructor?.name;
    if (!isErrorObject(whole) || name === copy.constructor.name) return parts;
    const members = inheritedBy(whole).filter((member) => !(member in copy));
    return [{ path, class: { name, members } }, ...parts];
  } catch {
    // A getter has thrown, or a proxy is revoked.
    return [{ path }];
  }
}

function inheritedBy(value: object): readonly string[] {
  const prototype: object | null = Object.getPrototypeOf(value);
  return prototype === null ? [] : [...Object.getOwnPropertyNames(prototype), ...inheritedBy(prototype)];
}

/** Returns the copy of the thrown value. Each error in it gets its class again, if that is one of `classes`. */
export function restoreThrown({ error, losses }: ErrorCopy, classes: readonly ErrorClass[], onUse: OnUse): unknown {
  for (const { path, class: lost } of losses) {
    const owner = path.slice(0, -1).reduce<object>((part, name) => Reflect.get(part, name), error);
    const name = path.at(-1)!;
    const shown = ['error', ...path.slice(1)].join('.');
    if (lost === undefined) {
      const use = `${shown}, which is not stored. Catch the error inside the step, and return the data that you need`;
      watchMember(owner, name, () => onUse(use));
      continue;
    }
    const copy: object = Reflect.get(owner, name);
    const matches = [...new Set([DOMException, ...classes])].filter((each) => each.name === lost.name);
    const use =
      `the class of ${shown}, which is not stored. Name the class, as in job.step(name, run, { errors: ` +
      `[${lost.name}] }), or use only ${shown}.name, ${shown}.code and Error.isError()`;
    const prototype = matches.length === 1 ? matches[0]!.prototype : standIn(copy, lost.members, () => onUse(use));
    Object.setPrototypeOf(copy, prototype);
  }
  return error.cause;
}

/** A prototype that reports `instanceof`, and each read of the members of the missing class. */
function standIn(copy: object, members: readonly string[], onUse: () => void): object {
  const prototype = Object.create(Object.getPrototypeOf(copy));
  for (const name of ['constructor', ...members]) watchMember(prototype, name, onUse);
  // console.log() reads this member, asks whether the error is an Object, and then calls the member.
  let isBeingLogged = false;
  Object.defineProperty(prototype, INSPECT, {
    get() {
      isBeingLogged = true;
      return (): unknown => {
        isBeingLogged = false;
        return Reflect.get(copy, 'stack');
      };
    },
  });
  const getPrototypeOf = (): object => {
    if (!isBeingLogged) onUse();
    return Object.getPrototypeOf(prototype);
  };
  return new Proxy(prototype, { getPrototypeOf });
}

function watchMember(owner: object, name: string, onUse: () => void): void {
  const stored: unknown = Reflect.get(owner, name);
  Object.defineProperty(owner, name, {
    configurable: true,
    get(): unknown {
      onUse();
      return stored;
    },
    set(value: unknown): void {
      Object.defineProperty(this, name, { value, configurable: true, enumerable: true, writable: true });
    },
  });
}
