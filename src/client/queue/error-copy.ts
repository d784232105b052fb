/**
 * The attempt in which a step throws gets the step's own error, and later attempts get a stored copy. The copy gives
 * the same answers as the error, or reports the question: it is stored with a list of the classes and members that it
 * lacks, and reports each use of those.
 *
 * What loggers ask is stored, and is not reported: `instanceof Error`, `constructor.name` and the enumerable fields.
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
  readonly class?: LostClass;
}

interface LostClass {
  readonly name: string;
  readonly members: readonly string[];
}

/** @param use What the handler has asked for, and what it can do instead. */
type OnUse = (use: string) => Retract;
/** Withdraws the report of a use that has turned out to be harmless. */
type Retract = () => void;

/** A larger error keeps only what a dead letter keeps of it. */
const ERROR_BYTES_MAX = 64 * 1024;
const INSPECT = Symbol.for('nodejs.util.inspect.custom');
/** A logger may check that `constructor` is a function before it reads `constructor.name`. */
const READS_PER_NAME = 2;

/** The copies that admitAsError() has got. Undefined until Error has the hook. */
let admitted: WeakSet<object> | undefined;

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
      `[${lost.name}] }), or use only ${shown}.name, ${shown}.code and instanceof Error`;
    const prototype = matches.length === 1 ? matches[0]!.prototype : standIn(copy, lost, () => onUse(use));
    Object.setPrototypeOf(copy, prototype);
  }
  return error.cause;
}

/** A prototype that reports `instanceof`, and each read of the members of the missing class. */
function standIn(copy: object, lost: LostClass, onUse: () => Retract): object {
  const prototype = Object.create(Object.getPrototypeOf(copy));
  for (const name of lost.members) watchMember(prototype, name, onUse);
  watchConstructor(prototype, lost.name, onUse);
  admitAsError(copy);
  // The format `%s` walks the prototypes up to the owner of toString().
  Object.defineProperty(prototype, 'toString', { value: copy.toString, configurable: true, writable: true });
  // Both console.log() and a `for...in` loop walk the prototypes, and each announces that walk.
  let isWalkHarmless = false;
  Object.defineProperty(prototype, INSPECT, {
    get() {
      isWalkHarmless = true;
      return (): unknown => {
        isWalkHarmless = false;
        return Reflect.get(copy, 'stack');
      };
    },
  });
  return new Proxy(prototype, {
    ownKeys() {
      isWalkHarmless = true;
      return Reflect.ownKeys(prototype);
    },
    getPrototypeOf() {
      if (!isWalkHarmless) onUse();
      isWalkHarmless = false;
      return Object.getPrototypeOf(prototype);
    },
  });
}

/** Reports each read of `constructor`, unless it only leads to the name of the class, which is stored. */
function watchConstructor(prototype: object, name: string, onUse: () => Retract): void {
  const reads: Retract[] = [];
  const readName = (): string => {
    for (const retract of reads.splice(-READS_PER_NAME)) retract();
    return name;
  };
  Object.defineProperty(prototype, 'constructor', {
    configurable: true,
    value: Object.defineProperty(class {}, 'name', { get: readName }),
  });
  watchMember(prototype, 'constructor', () => reads.push(onUse()));
}

/**
 * Lets `copy instanceof Error` be true without a report. A prototype cannot tell which class an `instanceof` asks for,
 * so the first copy adds a hook to Error. The hook changes no answer. If Error is frozen, that test is reported too.
 */
function admitAsError(copy: object): void {
  if (admitted === undefined) {
    const copies = new WeakSet<object>();
    const ordinary = Error[Symbol.hasInstance];
    function hasInstance(this: unknown, value: unknown): boolean {
      return (this === Error && copies.has(value as object)) || ordinary.call(this, value);
    }
    Reflect.defineProperty(Error, Symbol.hasInstance, { value: hasInstance, configurable: true, writable: true });
    admitted = copies;
  }
  admitted.add(copy);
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
