/** Renders results as a table, as one JSON document, or as one JSON line per item. */

import { escapeControls, escapeForTerminal } from '../../src/base/control-characters.ts';
import { stringifyExact } from '../../src/protocol/index.ts';

export type OutputFormat = 'table' | 'json' | 'ndjson';
export const OUTPUT_FORMATS: readonly OutputFormat[] = ['table', 'json', 'ndjson'];

export interface Column<Row> {
  readonly title: string;
  readonly text: (row: Row) => string;
  readonly align?: 'right';
}

/** Columns are two spaces apart; lines have no trailing spaces. Control characters in cells are escaped. */
export function renderTable<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  const lines = [
    columns.map((column) => column.title),
    ...rows.map((row) => columns.map((column) => escapeControls(column.text(row)))),
  ];
  const widths = columns.map((_, at) => Math.max(...lines.map((line) => line[at]!.length)));
  return lines.map((line) => `${padLine(columns, widths, line)}\n`).join('');
}

function padLine<Row>(columns: readonly Column<Row>[], widths: readonly number[], line: readonly string[]): string {
  const cells = line.map((cell, at) =>
    columns[at]!.align === 'right' ? cell.padStart(widths[at]!) : cell.padEnd(widths[at]!),
  );
  return cells.join('  ').trimEnd();
}

/** Renders a list. */
export function renderList<Row>(format: OutputFormat, columns: readonly Column<Row>[], rows: readonly Row[]): string {
  switch (format) {
    case 'table':
      return renderTable(columns, rows);
    case 'json':
      return `${stringifyExact(rows, nullForUndefined, 2)}\n`;
    case 'ndjson':
      return rows.map((row) => `${stringifyExact(row, nullForUndefined)}\n`).join('');
  }
}

/** Renders one object: as `text()` in table format, otherwise as JSON. */
export function renderDocument(format: OutputFormat, document: unknown, text: () => string): string {
  switch (format) {
    case 'table':
      return escapeForTerminal(text());
    case 'json':
      return `${stringifyExact(document, nullForUndefined, 2)}\n`;
    case 'ndjson':
      return `${stringifyExact(document, nullForUndefined)}\n`;
  }
}

/** Fields without a value are written as null, so that every document has the same fields. */
function nullForUndefined(_: string, value: unknown): unknown {
  return value === undefined ? null : value;
}

const UNITS: readonly (readonly [string, number])[] = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1_000],
];

/** An exact duration, as flags take it: 90s, 10m, 1500ms. */
export function formatDuration(ms: number): string {
  const unit = UNITS.find(([, size]) => ms >= size && ms % size === 0);
  return unit === undefined ? `${ms}ms` : `${ms / unit[1]}${unit[0]}`;
}

const SIZES: readonly (readonly [string, number])[] = [
  ['TiB', 2 ** 40],
  ['TB', 1e12],
  ['GiB', 2 ** 30],
  ['GB', 1e9],
  ['MiB', 2 ** 20],
  ['MB', 1e6],
  ['KiB', 2 ** 10],
  ['kB', 1e3],
];

/** An exact size: 10GiB, 500MB, 1234 bytes. */
export function formatSize(bytes: number): string {
  const unit = SIZES.find(([, size]) => bytes >= size && bytes % size === 0);
  return unit === undefined ? `${bytes} bytes` : `${bytes / unit[1]}${unit[0]}`;
}

/** Megabytes (10^6 bytes) per second. */
export function formatRate(bytes: number, elapsedMs: number): string {
  return `${(bytes / 1e3 / Math.max(elapsedMs, 1)).toFixed(1)} MB/s`;
}
