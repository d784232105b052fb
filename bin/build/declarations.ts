/**
 * Build step: writes dist/types, the declarations that the entry points can reach. Both module formats share this one
 * set. Its files are `.d.cts`, which both formats can import, and each entry point has a `.d.ts` that exports the same.
 * The files are copies of what tsc has emitted, in which only the extensions of relative imports change.
 */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { BROWSER_ENTRY, ENTRIES, ROOT } from './bundles.ts';

/** Matches a relative import, and captures the text before its path, the path without its extension, and the quote. */
const RELATIVE_IMPORT = /((?:from |import\()['"])(\.[^'"]+)\.[jt]s(['"])/g;

export interface DeclarationCopy {
  readonly from: string;
  readonly to: string;
  /** The entry modules, relative to `from` and without `.d.ts`. */
  readonly entries: readonly string[];
}

export async function copyDeclarations({ from, to, entries }: DeclarationCopy): Promise<void> {
  // A file of an earlier build could import what is no longer copied.
  await rm(to, { recursive: true, force: true });
  const modules = new Set(entries.map((entry) => join(entry)));
  // The loop also visits the modules that it adds.
  for (const module of modules) {
    const text = await readFile(join(from, `${module}.d.ts`), 'utf8');
    for (const [, , path] of text.matchAll(RELATIVE_IMPORT)) modules.add(join(dirname(module), path!));
    const copy = join(to, `${module}.d.cts`);
    await mkdir(dirname(copy), { recursive: true });
    await writeFile(copy, text.replaceAll(RELATIVE_IMPORT, '$1$2.cjs$3'));
  }
  for (const entry of entries) {
    const shared = `'./${basename(entry)}.cjs'`;
    await writeFile(join(to, `${entry}.d.ts`), `export * from ${shared};\n`);
  }
}

if (import.meta.main) {
  const entries = [...Object.values(ENTRIES), BROWSER_ENTRY];
  await copyDeclarations({ from: `${ROOT}dist`, to: `${ROOT}dist/types`, entries });
}
