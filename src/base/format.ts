/** Formats counts and sizes for messages and tables. */

/** Formats 1234567 as 1,234,567. */
export function groupDigits(count: number): string {
  return String(count).replace(/\B(?=(\d{3})+$)/g, ',');
}

/** Formats a count with its noun: `1 record`, `2,000 records`. */
export function countOf(count: number, noun: string): string {
  return `${groupDigits(count)} ${noun}${count === 1 ? '' : 's'}`;
}

export function formatBytes(bytes: number): string {
  if (bytes < 1e3) return `${bytes} B`;
  const units = ['kB', 'MB', 'GB', 'TB'];
  const power = Math.min(Math.floor(Math.log10(bytes) / 3), units.length);
  return `${(bytes / 1e3 ** power).toFixed(1)} ${units[power - 1]}`;
}

/** How long ago something was, in its largest whole unit: 45s, 3m, 2h, 10d. */
export function formatAge(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1e3));
  if (seconds < 60) return `${seconds}s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)}m`;
  return seconds < 86_400 ? `${Math.floor(seconds / 3_600)}h` : `${Math.floor(seconds / 86_400)}d`;
}

/** Formats a share in whole percent. Only none of the total is 0 %, and only all of it is 100 %. */
export function formatShare(part: number, total: number): string {
  const percent = Math.floor((100 * part) / total);
  return part > 0 && percent === 0 ? '<1 %' : `${percent} %`;
}

/** Quotes text for a command line that the user copies into a shell. */
export function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
