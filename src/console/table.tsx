/**
 * The table of all lists.
 *
 * Invariant: an element stays with the row that has its key, and no row moves while the pointer or the focus is in the
 * table, unless the user has asked for the change.
 */
import type { ComponentChildren, JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { count } from './format.ts';
import { lastOutcome } from './outcome.tsx';

export interface Column<Row> {
  readonly title: string;
  readonly cell: (row: Row) => ComponentChildren;
  readonly isNumber?: boolean;
  /** The value by which the user can sort the rows. Undefined if it is unknown. */
  readonly sortBy?: (row: Row) => number | string | undefined;
}

interface Order {
  /** The title of the column. */
  readonly title: string;
  readonly isDescending: boolean;
}

/** Sorts rows by a column. Unknown values come last in both directions. */
function sorted<Row>(rows: readonly Row[], columns: readonly Column<Row>[], order: Order | undefined): readonly Row[] {
  const sortBy = columns.find(({ title }) => title === order?.title)?.sortBy;
  if (sortBy === undefined) return rows;
  const sign = order?.isDescending ? -1 : 1;
  return rows
    .map((row) => ({ row, value: sortBy(row) }))
    .sort(({ value: a }, { value: b }) => {
      if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
      return a === b ? 0 : a < b ? -sign : sign;
    })
    .map(({ row }) => row);
}

interface HeaderProps<Row> {
  readonly column: Column<Row>;
  readonly order: Order | undefined;
  readonly onOrder: (order: Order) => void;
}

/** The header of a column. The first click sorts numbers with the highest first, and text alphabetically. */
function Header<Row>({ column: { title, isNumber = false, sortBy }, order, onOrder }: HeaderProps<Row>): JSX.Element {
  const own = order?.title === title ? order : undefined;
  const direction = own && (own.isDescending ? 'descending' : 'ascending');
  const sort = (): void => onOrder({ title, isDescending: own ? !own.isDescending : isNumber });
  return (
    <th scope="col" class={isNumber ? 'number' : ''} aria-sort={direction}>
      {sortBy === undefined ? (
        title
      ) : (
        <button type="button" class="plain" onClick={sort}>
          {title} <span aria-hidden="true">{own ? (own.isDescending ? '↓' : '↑') : '↕'}</span>
        </button>
      )}
    </th>
  );
}

const ROWS_AT_ONCE = 100;

interface TableProps<Row> {
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  /** The rows, or undefined while they load. */
  readonly rows: readonly Row[] | undefined;
  /** Identifies a row across refreshes. */
  readonly rowKey: (row: Row) => string | number;
  /** Why the rows may be stale or incomplete. The screen shows this text, and the table marks the rows. */
  readonly problem: string | undefined;
  /** What it means that the list is empty. It is shown only if the list is current, complete and not filtered. */
  readonly empty: string;
  /** The text of the filter that has selected the rows. */
  readonly filter?: string;
  /** Loads more rows. Undefined if the list is complete. */
  readonly more?: (() => void) | undefined;
  /** Receives the rows that are on the screen, on each render. */
  readonly onShown?: (rows: readonly Row[]) => void;
}

interface Placed<Row> {
  readonly key: string | number;
  readonly row: Row;
  /** Whether the row has left the list, and only holds its place. */
  readonly isGone: boolean;
}

/** Keeps the rows in their places with their current contents, and adds the new rows below them. */
function held<Row>(before: readonly Placed<Row>[], now: readonly Placed<Row>[]): readonly Placed<Row>[] {
  const current = new Map(now.map((one) => [one.key, one]));
  const keys = new Set(before.map(({ key }) => key));
  const kept = before.map((one) => current.get(one.key) ?? { ...one, isGone: true });
  return [...kept, ...now.filter(({ key }) => !keys.has(key))];
}

/** A table that renders its rows in pages, because 10,000 rows would freeze the browser. */
export function Table<Row>(props: TableProps<Row>): JSX.Element {
  const { label, columns, rows, rowKey, problem, filter = '', more } = props;
  const [limit, setLimit] = useState(ROWS_AT_ONCE);
  const [order, setOrder] = useState<Order>();
  const [, renderAgain] = useState<object>();
  const element = useRef<HTMLElement>(null);
  const last = useRef({ choices: [] as readonly unknown[], placed: [] as readonly Placed<Row>[] });
  if (rows === undefined) return <p class="quiet loading">Loading…</p>;

  const choices = [label, filter, order, lastOutcome.value];
  const isHeld =
    element.current?.matches(':hover, :focus-within') === true &&
    choices.every((choice, at) => choice === last.current.choices[at]);
  const current = sorted(rows, columns, order).map((row) => ({ key: rowKey(row), row, isGone: false }));
  const all = isHeld ? held(last.current.placed, current) : current;
  const placed = all.slice(0, limit);
  last.current = { choices, placed };
  props.onShown?.(placed.map(({ row }) => row));

  if (all.length === 0 && more === undefined) return <p class="quiet">{emptyText(props)}</p>;
  const showMore = (): void => {
    setLimit(limit + ROWS_AT_ONCE);
    if (rows.length < limit + ROWS_AT_ONCE) more?.();
  };
  return (
    <div class={problem === undefined ? 'card table' : 'card table stale'}>
      <section
        ref={element}
        class="scroll"
        aria-label={label}
        tabIndex={0}
        onPointerLeave={() => renderAgain({})}
        // The focus reaches its next element only after this event.
        onFocusOut={() => setTimeout(() => renderAgain({}))}
      >
        <table class="list">
          <thead>
            <tr>
              {columns.map((column) => (
                <Header key={column.title} column={column} order={order} onOrder={setOrder} />
              ))}
            </tr>
          </thead>
          <tbody>
            {placed.map(({ key, row, isGone }) => (
              <tr key={key} class={isGone ? 'gone' : ''}>
                {columns.map(({ title, cell, isNumber }) => (
                  <td key={title} class={isNumber ? 'number' : ''} data-title={title}>
                    {cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </section>
      {all.length === 0 && <p class="quiet">{emptyText(props)}</p>}
      {placed.some(({ isGone }) => isGone) && (
        <p class="quiet">Crossed-out rows have left the list. They disappear when you leave the table.</p>
      )}
      {problem !== undefined && <p class="quiet">This list may be incomplete or out of date.</p>}
      {(all.length > limit || more !== undefined) && (
        <button type="button" onClick={showMore}>
          Show more{more === undefined && ` (${count(all.length - limit)} left)`}
        </button>
      )}
    </div>
  );
}

function emptyText<Row>({ label, problem, filter = '', more, empty }: TableProps<Row>): string {
  if (problem !== undefined) return `${label}: unknown.`;
  if (more !== undefined) return 'Nothing was found in the part of the list that is loaded.';
  return filter.trim() === '' ? empty : 'Nothing matches the filter.';
}
