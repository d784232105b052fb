/**
 * Copies type declarations as `.d.cts` files, which TypeScript treats as declarations of CommonJS modules. It keeps
 * only what the entry modules can reach. The compiler also declares every internal class, which would double the size.
 *
 * The compiler starts each top-level statement on a line of its own, so no parser is needed. Every word of a kept
 * declaration counts as a reference, which can keep too much, but never too little.
 */
import { readFileSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { dirname, join, relative, resolve } from 'node:path';

const SPECIFIER = /((?:from |import\()['"]\.[^'"]+\.)[jt]s(['"])/g;
/** The start of a statement, or of its comments. The comments of a union's members are not indented either. */
const STATEMENT =
  /(?<!\*\/\n)^(?=(?:\/\*\*(?:(?!\*\/)[\s\S])*\*\/\n)*(?:\/\/\/|(?:export|import|declare|interface|type) ))/m;
const COMMENT = /^\s*\/\*\*[\s\S]*?\*\//gm;
const DECLARATION = /^(export )?(?:declare )?(?:abstract )?(?:interface|type|class|function|const|let) ([\w$]+)/;
const LIST = /^((?:import|export)(?: type)?) (?:([\w$]+), )?\{([^}]*)\}(?: from ['"](.+)['"])?;$/;
const STAR = /^export (?:type )?\* from ['"](.+)['"];$/;
/** Consecutive lines that import or export one name each, from the same module. */
const SPLIT_LIST = /^((?:import|export)(?: type)? \{ ).*( \} from .*\n)(?:\1.*\2)+/gm;
const INLINE_IMPORT = /import\(['"](\.[^'"]+)['"]\)\.([\w$]+)/g;

export interface DeclarationCopy {
  readonly from: string;
  readonly to: string;
  /** The entry modules, relative to `from` and without `.d.ts`. What their exports refer to is copied too. */
  readonly entries: readonly string[];
}

/** A declaration, one name of an import or export list, or an `export *`. */
interface Item {
  readonly text: string;
  /** The name under which the rest of its module sees it. */
  readonly local?: string | undefined;
  /** The name under which other modules see it, or `*`. */
  readonly exported?: string | undefined;
  /** The module that it comes from, and its name there. */
  readonly source?: { readonly specifier: string; readonly name: string } | undefined;
  /** The code whose words may refer to other items of its module. */
  readonly code?: string | undefined;
}

export async function copyDeclarations({ from, to, entries }: DeclarationCopy): Promise<void> {
  const reach = new Reach();
  for (const entry of entries) reach.keepAll(join(from, entry));
  // A file of an earlier build could import what is no longer copied.
  await rm(to, { recursive: true, force: true });
  for (const [path, text] of reach.files()) {
    const copy = join(to, relative(from, path));
    await mkdir(dirname(copy), { recursive: true });
    await writeFile(`${copy}.d.cts`, withTabs(withJoinedLists(text)).replaceAll(SPECIFIER, '$1cjs$2'));
  }
}

class Reach {
  readonly #modules = new Map<string, readonly Item[]>();
  readonly #kept = new Set<Item>();
  readonly #entries = new Set<string>();

  keepAll(path: string): void {
    this.#entries.add(path);
    for (const item of this.#itemsOf(path)) {
      if (item.exported !== undefined) this.#keep(path, item);
      if (item.exported === '*') this.keepAll(pathOf(path, item.source!.specifier));
    }
  }

  *files(): Generator<readonly [path: string, text: string]> {
    for (const [path, items] of this.#modules) {
      if (!this.#entries.has(path) && !items.some((item) => this.#kept.has(item))) continue;
      const kept = items.filter((item) => this.#kept.has(item) || item.text.startsWith('///'));
      // Without the last line, a file would also export its private declarations.
      yield [path, `${kept.map(({ text }) => text).join('')}export {};\n`];
    }
  }

  /** @returns whether the module exports the name. */
  #keepExport(path: string, name: string): boolean {
    const items = this.#itemsOf(path);
    const own = items.filter(({ exported }) => exported === name);
    const isSourceOf = ({ exported, source }: Item): boolean =>
      exported === '*' && this.#keepExport(pathOf(path, source!.specifier), name);
    const found = own.length > 0 ? own : items.filter(isSourceOf);
    for (const item of found) this.#keep(path, item);
    return found.length > 0;
  }

  #keep(path: string, item: Item): void {
    if (this.#kept.has(item)) return;
    this.#kept.add(item);
    const { source, exported, code = '' } = item;
    if (source?.specifier.startsWith('.') && exported !== '*')
      this.#keepExport(pathOf(path, source.specifier), source.name);
    for (const [, specifier, name] of code.matchAll(INLINE_IMPORT)) this.#keepExport(pathOf(path, specifier!), name!);
    const words = new Set(code.match(/[\w$]+/g));
    for (const other of this.#itemsOf(path)) if (words.has(other.local ?? '')) this.#keep(path, other);
  }

  #itemsOf(path: string): readonly Item[] {
    const items = this.#modules.get(path) ?? readFileSync(`${path}.d.ts`, 'utf8').split(STATEMENT).flatMap(itemsIn);
    this.#modules.set(path, items);
    return items;
  }
}

/** @throws Error for a kind of statement that the sources have not used so far. */
function itemsIn(text: string): readonly Item[] {
  const code = text.replace(COMMENT, '').trim();
  if (code === '') return [];
  if (code.startsWith('///')) return [{ text: `${code}\n` }];
  const [, isExported, local] = DECLARATION.exec(code) ?? [];
  if (local !== undefined) return [{ text, local, exported: isExported && local, code }];
  const [, all] = STAR.exec(code) ?? [];
  if (all !== undefined) return [{ text: `${code}\n`, exported: '*', source: { specifier: all, name: '*' } }];
  const [, keyword, defaultName, list, specifier] = LIST.exec(code) ?? [];
  if (keyword === undefined) throw new Error(`This declaration cannot be copied: ${code.slice(0, 200)}`);
  const names = defaultName === undefined ? list! : `default as ${defaultName}, ${list}`;
  return (names.match(/[\w$][^,]*/g) ?? []).map((entry) => {
    const [name = '', alias = name] = entry
      .trim()
      .replace(/^type /, '')
      .split(' as ');
    return {
      text: `${keyword} { ${entry.trim()} }${specifier === undefined ? '' : ` from ${JSON.stringify(specifier)}`};\n`,
      ...(keyword.startsWith('import') ? { local: alias } : { exported: alias }),
      ...(specifier === undefined ? { code: name } : { source: { specifier, name } }),
    };
  });
}

function pathOf(importer: string, specifier: string): string {
  return resolve(dirname(importer), specifier.replace(/\.[jt]s$/, ''));
}

/** The compiler indents by four spaces, which makes a package noticeably larger. */
function withTabs(text: string): string {
  return text.replace(/^(?: {4})+/gm, (spaces) => '\t'.repeat(spaces.length / 4));
}

/** Joins the lists that itemsIn() has split. */
function withJoinedLists(text: string): string {
  return text.replace(SPLIT_LIST, (lines, start: string, end: string) => lines.replaceAll(end + start, ', '));
}
