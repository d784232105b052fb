/** Repeats a request while its screen is shown, and keeps the last response when one fails. */
import pLimit from 'p-limit';
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { noteError, textOf } from './session.ts';

export interface Polled<T> {
  /** The last response. Undefined before the first one. */
  readonly value: T | undefined;
  /** Why the last request failed. */
  readonly problem: string | undefined;
  /** Repeats the request immediately. */
  readonly refresh: () => void;
}

export interface PolledRows<Row> extends Polled<readonly Row[]> {
  /** Loads another page. Undefined if the list is complete. */
  readonly more: (() => void) | undefined;
}

type List<Row> = (signal: AbortSignal) => AsyncIterable<Row>;

const ROWS_PER_PAGE = 100;
const LIST_AGAIN_MS = 5_000;
/** The poll interval per row, so that a long list costs a node no more than a short one. */
const ROW_AGAIN_MS = 5;

const DETAILS_AGAIN_MS = 10_000;
/** The poll interval per row whose details need a request of their own. */
const DETAIL_AGAIN_MS = 50;
const DETAILS_SHOW_MS = 500;
const limitDetailRequests = pLimit(4);

/** Polls the first pages of a list that may have millions of rows. */
export function useRows<Row>(list: List<Row>, about: unknown[]): PolledRows<Row> {
  const [pages, setPages] = useState(1);
  const max = ROWS_PER_PAGE * pages;
  const polled = rowsIn(usePolled((signal) => found(list(signal), max), LIST_AGAIN_MS * pages, about, pages));
  const isWhole = (polled.value?.length ?? 0) < max;
  return { ...polled, more: isWhole ? undefined : () => setPages(pages + 1) };
}

/** Polls a complete list. */
export function useList<Row>(list: List<Row>, about: unknown[]): Polled<readonly Row[]> {
  const everyMs = ({ rows }: Found<Row>): number => Math.max(LIST_AGAIN_MS, ROW_AGAIN_MS * rows.length);
  return rowsIn(usePolled((signal) => found(list(signal), Number.POSITIVE_INFINITY), everyMs, about));
}

/** The response to the request for one row's details, or why it failed. */
export type Detail<T> = Partial<Omit<Polled<T>, 'refresh'>>;

/** Polls the details that a list lacks, a few rows at a time. A name is absent until its first request has ended. */
export function useDetails<T>(
  names: readonly string[],
  request: (name: string, signal: AbortSignal) => Promise<T>,
  about: unknown[],
): ReadonlyMap<string, Detail<T>> {
  const details = useMemo(() => new Map<string, Detail<T>>(), about);
  const current = useRef(names);
  current.current = names;
  const [, setShownMs] = useState(0);
  const askAll = async (signal: AbortSignal): Promise<void> => {
    const listed = new Set(current.current);
    for (const name of details.keys()) if (!listed.has(name)) details.delete(name);
    const ask = async (name: string): Promise<void> => {
      if (signal.aborted) return;
      const detail = await request(name, signal).then(
        (value) => ({ value }),
        (error: unknown) => ({ problem: textOf(error) }),
      );
      if (signal.aborted) return;
      details.set(name, detail);
      setShownMs((shownMs) => (performance.now() - shownMs < DETAILS_SHOW_MS ? shownMs : performance.now()));
    };
    // New rows come first, because each change of the list's length starts the round again.
    const ordered = [...listed].sort((a, b) => Number(details.has(a)) - Number(details.has(b)));
    await Promise.all(ordered.map((name) => limitDetailRequests(() => ask(name))));
  };
  usePolled(askAll, Math.max(DETAILS_AGAIN_MS, DETAIL_AGAIN_MS * names.length), about, names.length);
  return details;
}

interface Found<Row> {
  readonly rows: readonly Row[];
  /** Why some rows are missing. */
  readonly problem?: string;
}

/** Collects rows. If a partition has no leader, the list throws after the rows of the other partitions. */
async function found<Row>(list: AsyncIterable<Row>, max: number): Promise<Found<Row>> {
  const rows: Row[] = [];
  try {
    for await (const row of list) {
      rows.push(row);
      if (rows.length === max) break;
    }
  } catch (error) {
    if (rows.length === 0) throw error;
    return { rows, problem: textOf(error) };
  }
  return { rows };
}

function rowsIn<Row>({ value, problem, refresh }: Polled<Found<Row>>): Polled<readonly Row[]> {
  return { value: value?.rows, problem: problem ?? value?.problem, refresh };
}

/**
 * @param everyMs The pause between two requests. No request is sent while the page is hidden.
 * @param about The request's dependencies. A change discards the last response and restarts polling.
 * @param part A change of this number restarts polling, but keeps the last response until the next one arrives.
 */
export function usePolled<T>(
  request: (signal: AbortSignal) => Promise<T>,
  everyMs: number | ((value: T) => number),
  about: unknown[],
  part?: number,
): Polled<T> {
  const [state, setState] = useState<{ readonly value?: T; readonly problem?: string | undefined }>({});
  const [turn, setTurn] = useState(0);
  // Layout effects send the request before the browser paints the empty screen.
  useLayoutEffect(() => {
    setState({});
  }, about);
  useLayoutEffect(() => {
    const ended = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    let pauseMs = typeof everyMs === 'number' ? everyMs : LIST_AGAIN_MS;
    const ask = async (): Promise<void> => {
      if (document.hidden) {
        // Polling resumes as soon as the page is visible.
        document.addEventListener('visibilitychange', ask, { once: true, signal: ended.signal });
        return;
      }
      try {
        const value = await request(ended.signal);
        if (typeof everyMs !== 'number') pauseMs = everyMs(value);
        if (!ended.signal.aborted) setState({ value });
      } catch (error) {
        if (ended.signal.aborted) return;
        noteError(error);
        setState((before) => ({ ...before, problem: textOf(error) }));
      }
      if (!ended.signal.aborted) timer = setTimeout(ask, pauseMs);
    };
    void ask();
    return () => {
      ended.abort();
      clearTimeout(timer);
    };
  }, [...about, part, turn]);
  return { value: state.value, problem: state.problem, refresh: () => setTurn((before) => before + 1) };
}
