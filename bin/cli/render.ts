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

/** Megabytes (10^6 bytes) per second. */
export function formatRate(bytes: number, elapsedMs: number): string {
  return `${(bytes / 1e3 / Math.max(elapsedMs, 1)).toFixed(1)} MB/s`;
}
