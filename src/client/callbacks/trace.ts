/**
 * Traces of OpenTelemetry: a record carries the trace in which it was appended, as the application's propagator writes
 * it (`traceparent`), and the worker or consumer that gets the record continues it.
 *
 * Tracing never changes a result: a propagator that throws is ignored, and a trace that exceeds a limit is left out.
 * Baggage often identifies users, so it is stored and continued only on request.
 *
 * `@opentelemetry/api` keeps its objects in a global variable, so that all copies of it in a process agree. They are
 * taken from there: nothing is loaded, and without that package nothing happens.
 */
import { type DecodedHeader, RECORD_HEADERS_MAX, type RecordHeader } from '../../protocol/index.ts';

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
/** The baggage headers of W3C, Jaeger and OpenTracing. */
const BAGGAGE = /^(baggage$|uberctx-|ot-baggage-)/i;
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

/** The active trace, as headers. Undefined: there is none, or the record has a trace of its own. */
export function activeTrace(baggage: boolean, hasHeader: (key: string) => boolean): Record<string, string> | undefined {
  const { context, propagation } = openTelemetry() ?? {};
  if (context === undefined || propagation === undefined) return undefined;
  const trace: Record<string, string> = {};
  try {
    propagation.inject(context.active(), trace, {
      set: (carrier, key, value) => {
        if (baggage || !BAGGAGE.test(key)) carrier[key] = value;
      },
    });
  } catch {
    return undefined;
  }
  const keys = Object.keys(trace);
  // The parts of two traces must not be mixed.
  return keys.length === 0 || keys.some((key) => hasHeader(key) && !BAGGAGE.test(key)) ? undefined : trace;
}

/** The headers of a new record, followed by those of the active trace. */
export function withTrace(headers: readonly RecordHeader[], baggage: boolean): readonly RecordHeader[] {
  if (openTelemetry() === undefined) return headers;
  const hasHeader = (key: string): boolean => headers.some((header) => header.key === key);
  const added = Object.entries(activeTrace(baggage, hasHeader) ?? {}).filter(([key]) => !hasHeader(key));
  if (headers.length + added.length > RECORD_HEADERS_MAX) return headers;
  return [...headers, ...added.map(([key, value]) => ({ key, value: ENCODER.encode(value) }))];
}

/**
 * Runs a function within the trace in which a record was appended. Workers do this automatically. With `baggage: true`,
 * it also continues the record's baggage.
 * @returns the function's result.
 */
export function continueTrace<T>(
  record: { readonly headers: readonly DecodedHeader[] },
  run: () => T,
  options?: { readonly baggage?: boolean },
): T {
  const { context, propagation } = openTelemetry() ?? {};
  if (context === undefined || propagation === undefined) return run();
  const headers = record.headers.filter(({ key }) => options?.baggage === true || !BAGGAGE.test(key));
  // With the active context as the base, a record without a trace would continue the trace in which the worker was
  // started.
  let extracted: unknown = contextOf(new Map());
  try {
    extracted = propagation.extract(extracted, headers, {
      get: (all, key) => {
        const value = all.find((header) => header.key === key)?.value;
        return value === undefined ? undefined : DECODER.decode(value);
      },
      keys: (all) => all.map(({ key }) => key),
    });
  } catch {
    // A header that the propagator cannot parse must not fail the job.
  }
  return context.with(extracted, run);
}

/** Runs recurring work outside the trace in which it was set up. */
export function withoutTrace<T>(run: () => T): T {
  return continueTrace({ headers: [] }, run);
}
