/** Repeats a request while its screen is shown, and keeps the last response when one fails. */
import { useLayoutEffect, useState } from 'preact/hooks';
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
