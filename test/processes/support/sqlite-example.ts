/** Prepares the examples that use SQLite for their tests. */
import { readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';

/** Returns the source of an example, changed to run in any directory, and on a Node.js without node:sqlite. */
export function sqliteExample(name: string): string {
  const urlOf = (path: string): string => pathToFileURL(resolve(path)).href;
  const sqlite = "import { DatabaseSync } from 'node:sqlite';";
  const other = `import DatabaseSync from '${urlOf('node_modules/libsql/index.js')}';`;
  return readFileSync(`docs/examples/${name}`, 'utf8')
    .replace(sqlite, isBuiltin('node:sqlite') ? sqlite : other)
    .replace("'logdrive/client'", `'${urlOf('dist/src/client/index.js')}'`);
}
