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
  isAsync(): boolean;
}

/** A handler is represented by a promise that follows its result, and for which nothing else waits. */
export type RunningHandler = Promise<unknown>;

/** A line and column. Both are 0 in native code. */
type Position = readonly [line: number, column: number];

/** Maps functions and named handlers to the position at which they await. */
export type Awaiters = ReadonlyMap<string, Position>;

const FRAMES_MAX = 100;

/** How many loops of each function have ended, in all clients. */
const endedLoops = new Map<string, number>();
const handlerNames = new WeakMap<RunningHandler, string>();
let namedHandlers = 0;

/** A `for await` loop of the application, identified by the function that contains it. */
export class LoopSite {
  /** That function, followed by those that iterate over it if it is a generator, each with the start of its loop. */
  readonly #functions: (readonly [name: string, loop: Position])[] = [];
  /** The ended loops of the function that are not concurrent with this one. */
  #unrelated: number;
  #isEnded = false;
  /** Set once the function is seen to await a shutdown. */
  awaitsShutdown = false;

  /** @param depth The number of frames between this constructor and the application. */
  constructor(depth: number) {
    const frames = captureFrames().slice(depth + 1);
    for (let at = 0; frames[at] !== undefined; at += 2) {
      this.#functions.push([functionOf(frames[at]!), positionOf(frames[at]!)]);
      const caller = frames[at + 1];
      if (caller?.getFunctionName() !== 'next' || caller.getFileName()) break;
    }
    this.#unrelated = this.#ended;
  }

  get #ended(): number {
    return endedLoops.get(this.#functions[0]?.[0] ?? '') ?? 0;
  }

  /** False if a concurrent call of the same function has left its loop. A stack trace cannot tell the two apart. */
  get isDistinct(): boolean {
    return this.#ended === this.#unrelated;
  }

  /** An `await` above the loop belongs to another call of the function, such as one that replaces this loop. */
  isAmong(awaiters: Awaiters): boolean {
    return this.#functions.some(([name, loop]) => {
      const [line, column] = awaiters.get(name) ?? [0, 0];
      return (line - loop[0] || column - loop[1]) > 0;
    });
  }

  /** Notes that the function may continue after the loop from now on. */
  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#unrelated += 1;
    endedLoops.set(this.#functions[0]?.[0] ?? '', this.#ended + 1);
  }
}

/** Returns the name under which a handler appears among the awaiters from now on. */
export function nameHandler(handler: RunningHandler): string {
  let name = handlerNames.get(handler);
  if (name === undefined) {
    namedHandlers += 1;
    name = `logdrive handler ${namedHandlers}`;
    handlerNames.set(handler, name);
    void { [name]: async (): Promise<unknown> => await handler }[name]!();
  }
  return name;
}

/** The functions and named handlers that await the caller, which must have resumed from an `await`. */
export function currentAwaiters(): Awaiters {
  const frames = captureFrames().filter((frame) => frame.isAsync());
  const namesOf = (frame: Frame): readonly string[] => [functionOf(frame), frame.getFunctionName() ?? ''];
  return new Map(frames.flatMap((frame) => namesOf(frame).map((name) => [name, positionOf(frame)] as const)));
}

export function canSeeAwaiters(): boolean {
  return captureFrames().length > 0;
}

function functionOf(frame: Frame): string {
  return `${frame.getFileName()}:${frame.getEnclosingLineNumber?.()}:${frame.getEnclosingColumnNumber?.()}`;
}

function positionOf(frame: Frame): Position {
  return [frame.getLineNumber() ?? 0, frame.getColumnNumber() ?? 0];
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
