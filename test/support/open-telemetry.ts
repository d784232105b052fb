/** A stand-in for what the OpenTelemetry SDK registers: a context for each chain of calls, and the W3C propagators. */
import { AsyncLocalStorage } from 'node:async_hooks';

type Fields = Readonly<Record<string, string>>;

interface Context {
  getValue(key: symbol): unknown;
  setValue?(key: symbol, value: unknown): Context;
}

const API = Symbol.for('opentelemetry.js.api.1');
const FIELDS = Symbol('fields');
const scope = globalThis as { [API]?: object };
const storage = new AsyncLocalStorage<Context>();

/** The propagated fields of the active context. */
export const activeFields = (): Fields | undefined => storage.getStore()?.getValue(FIELDS) as Fields | undefined;

/** Both functions throw for this traceparent. */
export const BROKEN_TRACE = 'broken';

const propagation = {
  inject: <C>(_context: unknown, carrier: C, setter: { set(carrier: C, key: string, value: string): void }): void => {
    if (activeFields()?.traceparent === BROKEN_TRACE) throw new Error('the propagator has failed');
    for (const [key, value] of Object.entries(activeFields() ?? {})) setter.set(carrier, key, value);
  },
  extract: <C>(context: Context, carrier: C, getter: { get(carrier: C, key: string): string | undefined }): Context => {
    if (getter.get(carrier, 'traceparent') === BROKEN_TRACE) throw new Error('the propagator has failed');
    const all = ['traceparent', 'tracestate', 'baggage'].map((key) => [key, getter.get(carrier, key)]);
    const found = all.filter(([, value]) => value !== undefined);
    return found.length === 0 ? context : context.setValue!(FIELDS, Object.fromEntries(found));
  },
};

/** Installs the stand-in, and runs a function in a trace with these fields. */
export function inTrace<T>(fields: Fields, run: () => T): T {
  const context = { active: () => storage.getStore(), with: (next: Context, fn: () => T) => storage.run(next, fn) };
  scope[API] = { context, propagation };
  return storage.run({ getValue: (key) => (key === FIELDS ? fields : undefined) }, run);
}

export function removeOpenTelemetry(): void {
  delete scope[API];
}
