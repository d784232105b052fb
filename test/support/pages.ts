/** The pages of a folder of the manual. */
import { readdirSync, readFileSync } from 'node:fs';

/** @param folder A path in the repository, like the paths that are returned. */
export function pagesIn(folder: string): string[] {
  return readdirSync(folder).map((name) => `${folder}/${name}`);
}

/** The text of all pages in the folder. */
export function textIn(folder: string): string {
  return pagesIn(folder)
    .map((page) => readFileSync(page, 'utf8'))
    .join('\n');
}
