/**
 * Traces of OpenTelemetry: a record carries the trace in which it was appended, as the application's propagator writes
 * it (`traceparent`), and the worker or consumer that gets the record continues it.
 *
 * `@opentelemetry/api` keeps its objects in a global variable, so that all copies of it in a process agree. They are
 * taken from there: nothing is loaded, and without that package nothing happens.
 */
import type { DecodedHeader, RecordHeader } from '../protocol/index.ts';

/** The parts of the API, which has kept them since its version 1.0. Each exists once the application has set it. */
interface OpenTelemetry {
  readonly context?: {
    active(): unknown;
    with<T>(context: unknown, run: () => T): T;
  };
  readonly propagation?: {
    inject<C>(context: unknown, carrier: C, setter: { set(carrier: C, key: string, value: string): void }): void;
    extract<C>(context: unknown, carrier: C, getter: Getter<C>): unknown;
  };
}

interface Getter<C> {
  get(carrier: C, key: string): string | undefined;
  keys(carrier: C): string[];
}

const API = Symbol.for('opentelemetry.js.api.1');
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

const openTelemetry = (): OpenTelemetry | undefined => (globalThis as { readonly [API]?: OpenTelemetry })[API];

/** A context as the API defines it. The global variable does not have the empty one. */
function contextOf(values: ReadonlyMap<symbol, unknown>): object {
  return {
    getValue: (key: symbol) => values.get(key),
    setValue: (key: symbol, value: unknown) => contextOf(new Map(values).set(key, value)),
    deleteValue: (key: symbol) => contextOf(new Map([...values].filter(([other]) => other !== key))),
  };
}

/** The present trace, as headers. Undefined: there is none. */
export function presentTrace(): Readonly<Record<string, string>> | undefined {
  const { context, propagation } = openTelemetry() ?? {};
  if (context === undefined || propagation === undefined) return undefined;
  const texts: Record<string, string> = {};
  propagation.inject(context.active(), texts, {
    set: (carrier, key, value) => {
      carrier[key] = value;
    },
  });
  return texts;
}

/** The headers of a new record, with the present trace unless they have one. */
export function withTrace(headers: readonly RecordHeader[]): readonly RecordHeader[] {
  const trace = presentTrace();
  if (trace === undefined) return headers;
  const added = Object.entries(trace).filter(([key]) => !headers.some((header) => header.key === key));
  return [...headers, ...added.map(([key, value]) => ({ key, value: ENCODER.encode(value) }))];
}

/**
 * Runs a function as a part of the trace in which a record was appended. Workers do so by themselves.
 * @returns what it returns.
 */
export function continueTrace<T>(record: { readonly headers: readonly DecodedHeader[] }, run: () => T): T {
  const { context, propagation } = openTelemetry() ?? {};
  if (context === undefined || propagation === undefined) return run();
  // Not the active context: a record that has no trace would continue the trace in which the worker was started.
  const extracted = propagation.extract(contextOf(new Map()), record.headers, {
    get: (headers, key) => {
      const value = headers.find((header) => header.key === key)?.value;
      return value === undefined ? undefined : DECODER.decode(value);
    },
    keys: (headers) => headers.map(({ key }) => key),
  });
  return context.with(extracted, run);
}
