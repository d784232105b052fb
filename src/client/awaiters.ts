/**
 * Finds out which loops and handlers of the application await the running function, from V8's asynchronous stack
 * traces. An AsyncLocalStorage would not do: it also passes to work that a loop starts without awaiting it, it cannot
 * wrap the body of a `for await` loop, and browsers have none.
 *
 * V8 follows a promise only while exactly one callback waits for it. Other engines report nothing.
 */

/** The part of V8's CallSite that is used here. */
interface Frame {
  getFileName(): string | null | undefined;
  getFunctionName(): string | null;
  getLineNumber(): number | null;
  getColumnNumber(): number | null;
  getEnclosingLineNumber?(): number | null;
  getEnclosingColumnNumber?(): number | null;
  /** Not null for the frame of a combinator, such as Promise.all(). */
  getPromiseIndex(): number | null;
  isAsync(): boolean;
}

/** A handler is represented by a promise that follows its result, and for which nothing else waits. */
export type RunningHandler = Promise<unknown>;

/** A line and column. Both are 0 in native code. */
type Position = readonly [line: number, column: number];

/** Maps functions and named handlers to the position at which they await. */
export type Awaiters = ReadonlyMap<string, Position>;

const FRAMES_MAX = 100;
const HANDLER_PREFIX = 'logdrive handler ';

/** How many loops of each function have ended, in all clients. */
const endedLoops = new Map<string, number>();
/** How many loops of each function are still in their body, although no shutdown waits for them. */
const detachedLoops = new Map<string, number>();
const handlerNames = new WeakMap<RunningHandler, string>();
let namedHandlers = 0;

/**
 * A loop of the application, identified by the function that contains it. Only `for await` counts, because it ends the
 * iteration before its function moves on. A function that calls next() itself may have passed the work to another one.
 *
 * `depth` is the number of frames between a method and the application.
 */
export class LoopSite {
  #function = '';
  /** Where the function has asked for the iterator. */
  #start: Position = [0, 0];
  /** Undefined before the first call of next(). */
  #isForAwait: boolean | undefined;
  /** The ended loops of the function that are not concurrent with this one. */
  #unrelated = 0;
  #isEnded = false;
  #isDetached = false;
  /** Set once a shutdown has resolved early because the function awaited it. */
  awaitsShutdown = false;

  /** Notes the call of `[Symbol.asyncIterator]()`. */
  onIterator(depth: number): void {
    const frame = this.#isForAwait === undefined ? captureFrames()[depth + 1] : undefined;
    if (frame === undefined) return;
    this.#function = functionOf(frame);
    this.#start = positionOf(frame);
    this.#unrelated = this.#ended;
  }

  /** Notes a call of next(). That of `for await` is at its variable, and so precedes the iterable in the source. */
  onNext(depth: number): void {
    if (this.#isForAwait !== undefined) return;
    const frame = captureFrames()[depth + 1];
    this.#isForAwait =
      frame !== undefined && functionOf(frame) === this.#function && isAfter(this.#start, positionOf(frame));
  }

  get #ended(): number {
    return endedLoops.get(this.#function) ?? 0;
  }

  /** False if a concurrent call of the same function has left its loop. A stack trace cannot tell the two apart. */
  get isDistinct(): boolean {
    return this.#ended === this.#unrelated;
  }

  /**
   * An `await` above the loop belongs to another call of the function, such as one that replaces this loop. Any `await`
   * may belong to a detached loop.
   */
  isAmong(awaiters: Awaiters): boolean {
    if (this.#isForAwait !== true || detachedLoops.get(this.#function)) return false;
    return isAfter(awaiters.get(this.#function) ?? [0, 0], this.#start);
  }

  /** Notes that no shutdown waits for this loop from now on. */
  detach(): void {
    if (this.#isEnded || this.#isForAwait !== true) return;
    this.#isDetached = true;
    count(detachedLoops, this.#function, 1);
  }

  /** Notes that the function may continue after the loop from now on. */
  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#unrelated += 1;
    count(endedLoops, this.#function, 1);
    if (this.#isDetached) count(detachedLoops, this.#function, -1);
  }
}

/** Returns the name under which a handler appears among the awaiters from now on. */
export function nameHandler(handler: RunningHandler): string {
  let name = handlerNames.get(handler);
  if (name === undefined) {
    namedHandlers += 1;
    name = HANDLER_PREFIX + namedHandlers;
    handlerNames.set(handler, name);
    void { [name]: async (): Promise<unknown> => await handler }[name]!();
  }
  return name;
}

/**
 * The functions and named handlers that await the caller, which must have resumed from an `await`. Those behind a
 * Promise.any() do not depend on it, and are left out.
 * @param only Ends the search at the first function that is not among these.
 */
export function currentAwaiters(only?: ReadonlySet<string>): Awaiters {
  const isEnd = (frame: Frame): boolean => {
    const name = frame.getFunctionName() ?? '';
    if (frame.getPromiseIndex() !== null) return name === 'any';
    return only?.has(functionOf(frame)) === false && !name.startsWith(HANDLER_PREFIX);
  };
  const all = captureFrames().filter((frame) => frame.isAsync());
  const frames = all.some(isEnd) ? all.slice(0, all.findIndex(isEnd)) : all;
  const namesOf = (frame: Frame): readonly string[] => [functionOf(frame), frame.getFunctionName() ?? ''];
  return new Map(frames.flatMap((frame) => namesOf(frame).map((name) => [name, positionOf(frame)] as const)));
}

/** The functions on the call stack. There are none in an engine that reports no awaiters. */
export function currentCallers(): ReadonlySet<string> {
  return new Set(captureFrames().flatMap((frame) => (frame.isAsync() ? [] : functionOf(frame))));
}

function count(counts: Map<string, number>, key: string, change: number): void {
  counts.set(key, (counts.get(key) ?? 0) + change);
}

function functionOf(frame: Frame): string {
  return `${frame.getFileName()}:${frame.getEnclosingLineNumber?.()}:${frame.getEnclosingColumnNumber?.()}`;
}

function positionOf(frame: Frame): Position {
  return [frame.getLineNumber() ?? 0, frame.getColumnNumber() ?? 0];
}

function isAfter(position: Position, other: Position): boolean {
  return (position[0] - other[0] || position[1] - other[1]) > 0;
}

/** The stack from the caller on. Reflect.set() does not throw if `Error` is frozen. */
function captureFrames(): readonly Frame[] {
  const settings = { prepareStackTrace: (_: unknown, frames: unknown) => frames, stackTraceLimit: FRAMES_MAX };
  const before = Object.keys(settings).map((name) => [name, Reflect.get(Error, name)] as const);
  for (const [name, value] of Object.entries(settings)) Reflect.set(Error, name, value);
  const frames: unknown = new Error().stack;
  for (const [name, value] of before) Reflect.set(Error, name, value);
  return Array.isArray(frames) && frames[0]?.getEnclosingLineNumber !== undefined ? frames.slice(1) : [];
}
