/** Copies type declarations as `.d.cts` files, which TypeScript treats as declarations of CommonJS modules. */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join, relative, resolve } from 'node:path';

const IMPORT = /((?:from |import\()['"]\.[^'"]+\.)[jt]s(['"])/g;
/** A comment above the imports describes the source file, and no editor shows it to users. */
const FILE_COMMENT = /^\/\*\*(?:(?!\*\/)[\s\S])*\*\/\n(?=import )/;

export interface DeclarationCopy {
  readonly from: string;
  readonly to: string;
  /** The entry modules, relative to `from` and without `.d.ts`. The modules that they import are copied too. */
  readonly entries: readonly string[];
}

export async function copyDeclarations({ from, to, entries }: DeclarationCopy): Promise<void> {
  const found = new Set(entries.map((path) => join(from, path)));
  for (const path of found) {
    const text = withTabs(await readFile(`${path}.d.ts`, 'utf8')).replace(FILE_COMMENT, '');
    for (const [specifier] of text.matchAll(IMPORT)) {
      const imported = specifier.slice(specifier.search(/['"]/) + 1, -'.ts"'.length);
      found.add(resolve(dirname(path), imported));
    }
    const copy = join(to, relative(from, path));
    await mkdir(dirname(copy), { recursive: true });
    await writeFile(`${copy}.d.cts`, text.replaceAll(IMPORT, '$1cjs$2'));
  }
}

/** The compiler indents by four spaces, which makes a package noticeably larger. */
function withTabs(text: string): string {
  return text.replace(/^(?: {4})+/gm, (spaces) => '\t'.repeat(spaces.length / 4));
}
