/**
 * Repeats requests while their screen is shown. A response belongs to its key, and is forgotten with its screen.
 *
 * Invariant: a value without a `problem` is the response to the latest request, or that request is not yet overdue.
 */
import { QueryClient, useQuery } from '@tanstack/preact-query';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { Semaphore } from '../base/semaphore.ts';
import { noteError, textOf } from './session.ts';

/** Names a request, followed by every argument on which its response depends. */
export type Key = readonly [string, ...(string | number | boolean | undefined)[]];

export interface Polled<T> {
  /** The last response. Undefined before the first one. */
  readonly value: T | undefined;
  /** Why the value is missing, stale or incomplete. */
  readonly problem: string | undefined;
}

export interface PolledRows<Row> extends Polled<readonly Row[]> {
  /** Loads another page. Undefined if the list is complete. */
  readonly more: (() => void) | undefined;
}

interface PollOptions {
  /** Whether the request adds to the rows of a list. An action does not repeat such requests, which can be many. */
  readonly isDetail?: boolean;
}

type Request<T> = (signal: AbortSignal) => Promise<T>;
type List<Row> = (signal: AbortSignal) => AsyncIterable<Row>;

/** How long a request may take before the previous response counts as stale. */
const OVERDUE_MS = 5_000;
const OVERDUE = 'The cluster is slow to respond, so this data may be out of date.';

/** The pause of a request that costs too much to be polled. Actions and a return to the tab still repeat it. */
export const ONCE: number = Number.POSITIVE_INFINITY;

const ROWS_PER_PAGE = 100;
/** The poll interval per page, so that a long list costs a node no more than a short one. */
const PAGE_AGAIN_MS = 5_000;

const DETAILS_AGAIN_MS = 10_000;
const DETAILS_SHOW_MS = 500;
/** How many rows that are not on the screen have their details read again in one round. */
const HIDDEN_DETAILS_PER_ROUND = 20;
/** The requests for the details of rows take turns, to spread their load. */
export const detailSlots: Semaphore = new Semaphore(4);

const queries = new QueryClient({
  // The client retries by itself, and a node on this machine is reachable while the browser is offline.
  defaultOptions: { queries: { retry: false, networkMode: 'always', gcTime: 0, structuralSharing: false } },
});
queries.mount();

/** Repeats the screen's requests. Resolves when every value is either fresh or has a problem. */
export async function refresh(): Promise<void> {
  const fresh = queries.invalidateQueries({ predicate: ({ meta }) => meta?.isDetail !== true });
  await Promise.race([fresh, new Promise((resolve) => setTimeout(resolve, OVERDUE_MS))]);
  // Components learn of a response in the next task.
  await new Promise((resolve) => setTimeout(resolve));
}

/** @param everyMs The pause between two requests. No request is repeated while the page is hidden. */
export function usePolled<T>(
  key: Key,
  request: Request<T>,
  everyMs: number | ((value: T) => number),
  { isDetail = false }: PollOptions = {},
): Polled<T> {
  const { data, error, isFetching } = useQuery(
    {
      queryKey: key,
      // A query cannot hold undefined, so the response is wrapped.
      queryFn: async ({ signal }) => {
        try {
          return { value: await request(signal) };
        } catch (error) {
          noteError(error);
          throw error;
        }
      },
      refetchInterval: ({ state }) => {
        if (typeof everyMs === 'number') return everyMs;
        return state.data === undefined ? PAGE_AGAIN_MS : everyMs(state.data.value);
      },
      meta: { isDetail },
    },
    queries,
  );
  const isOverdue = useLasting(isFetching && data !== undefined, OVERDUE_MS);
  // A query without data forgets its error when it tries again.
  const last = useMemo((): { problem?: string | undefined } => ({}), [JSON.stringify(key)]);
  if (error !== null) last.problem = textOf(error);
  else if (data !== undefined) last.problem = isOverdue ? OVERDUE : undefined;
  return { value: data?.value, problem: last.problem };
}

/** Whether a condition has held for some time. */
function useLasting(condition: boolean, ms: number): boolean {
  const [hasLasted, setLasted] = useState(false);
  useEffect(() => {
    setLasted(false);
    const timer = condition ? setTimeout(() => setLasted(true), ms) : undefined;
    return () => clearTimeout(timer);
  }, [condition, ms]);
  return condition && hasLasted;
}

/** Polls the first pages of a list that may have millions of rows. */
export function useRows<Row>(key: Key, list: List<Row>, everyMs?: number): PolledRows<Row> {
  const wanted = useMemo(() => ({ rows: ROWS_PER_PAGE }), [JSON.stringify(key)]);
  const polled = usePolled(key, (signal) => found(list(signal), wanted.rows), everyMs ?? pauseAfter);
  const more = (): void => {
    wanted.rows += ROWS_PER_PAGE;
    void queries.invalidateQueries({ queryKey: key, exact: true });
  };
  return { ...rowsIn(polled), more: polled.value?.hasMore ? more : undefined };
}

/** Polls a complete list. */
export function useList<Row>(key: Key, list: List<Row>): Polled<readonly Row[]> {
  return rowsIn(usePolled(key, (signal) => found(list(signal), Number.POSITIVE_INFINITY), pauseAfter));
}

/** The response to the request for one row's details, or why it failed. */
export type Detail<T> = Partial<Polled<T>>;

/**
 * Reads the details that a list lacks, once for each name. After that, it polls only the names on the screen and a few
 * others in turn. A name is absent until its first request has ended.
 */
export function useDetails<T>(
  key: Key,
  names: readonly string[],
  request: (name: string, signal: AbortSignal) => Promise<T>,
  isShown: (name: string) => boolean,
): ReadonlyMap<string, Detail<T>> {
  /** The details, from the least to the most recently read. */
  const details = useMemo(() => new Map<string, Detail<T>>(), [JSON.stringify(key)]);
  const current = useRef({ names, isShown });
  current.current = { names, isShown };
  const [, setShownMs] = useState(0);
  const askRound = async (signal: AbortSignal): Promise<void> => {
    const listed = new Set(current.current.names);
    for (const name of details.keys()) if (!listed.has(name)) details.delete(name);
    const ask = async (name: string): Promise<void> => {
      if (signal.aborted) return;
      const detail = await request(name, signal).then(
        (value) => ({ value }),
        (error: unknown) => ({ problem: textOf(error) }),
      );
      if (signal.aborted) return;
      details.delete(name);
      details.set(name, detail);
      setShownMs((shownMs) => (performance.now() - shownMs < DETAILS_SHOW_MS ? shownMs : performance.now()));
    };
    const known = [...details.keys()];
    const round = [
      ...[...listed].filter((name) => !details.has(name)),
      ...known.filter(current.current.isShown),
      ...known.filter((name) => !current.current.isShown(name)).slice(0, HIDDEN_DETAILS_PER_ROUND),
    ];
    await Promise.all(round.map((name) => detailSlots.run(() => ask(name))));
  };
  usePolled([...key, names.length], askRound, DETAILS_AGAIN_MS, { isDetail: true });
  return details;
}

interface Found<Row> {
  readonly rows: readonly Row[];
  readonly hasMore: boolean;
  /** Why some rows are missing. */
  readonly problem?: string;
}

/** Collects rows. If a partition has no leader, the list throws after the rows of the other partitions. */
async function found<Row>(list: AsyncIterable<Row>, max: number): Promise<Found<Row>> {
  const rows: Row[] = [];
  try {
    for await (const row of list) {
      rows.push(row);
      if (rows.length === max) return { rows, hasMore: true };
    }
  } catch (error) {
    if (rows.length === 0) throw error;
    return { rows, hasMore: false, problem: textOf(error) };
  }
  return { rows, hasMore: false };
}

function pauseAfter({ rows }: Found<unknown>): number {
  return PAGE_AGAIN_MS * Math.max(1, rows.length / ROWS_PER_PAGE);
}

function rowsIn<Row>({ value, problem }: Polled<Found<Row>>): Polled<readonly Row[]> {
  return { value: value?.rows, problem: problem ?? value?.problem };
}
