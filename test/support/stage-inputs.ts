/**
 * The files on which the verdict of a stage depends. Paths are relative to the repository.
 *
 * 1. `lint`, `types` and `fast` depend on every file.
 * 2. A test file counts only for the stages that run it.
 * 3. Another file in test, or a Markdown page, counts for the stages whose tests name the file or its folder, also
 *    through other files. An import is such a name. What the configuration of vitest names counts for every stage.
 * 4. Everything else counts for every stage, except for the pages that no test names.
 * 5. Comments of the product count only for a stage with tests of test/house, which derive the manual from them.
 */
import { readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { filesOf } from './stages.ts';

const WHOLE_STAGES: readonly string[] = ['lint', 'types', 'fast'];
const TEST_FILE = /\.test\.ts$|^test\/python\/test_\w+\.py$/;
const SUPPORT_CODE = /^test\/.*\.([cm]?[jt]s|tsx|py|sh)$/;
/** A test passes only the name of such a program to the helper that starts it. */
const PROGRAM = /\/support\/[^/]+\.[cm]js$/;
const PRODUCT_CODE = /^(src|storage|bin|bench)\/.*\.(c?ts|tsx)$/;
/** A word with a slash, which may continue with an expression, or a string that is a file's name. */
const PATH = /(?<![\w@.-])[\w@.-]*\/[\w@./-]*(\$?\{)?|(?<=['"`])[\w.-]+\.\w+(?=['"`])/g;
/** A string of one word. It names a folder only in a line that builds a path. */
const WORD = /(?<=['"`])[\w:-]+(?=['"`])/g;
const BUILDS_PATH = /^.*(\b(join|resolve|readdir\w*|URL|Path)\(| \/ ").*$/gm;
const USES_SCRIPTS = /'npm'|\bscripts[.[]/;
/** A comment that has its lines to itself. */
const COMMENT = /^ *(\/\/( .*)?|\/\*((?!\*\/)[\s\S])*\*\/)\n/gm;

export interface Input {
  readonly path: string;
  readonly ignoresComments: boolean;
}

export class StageInputs {
  readonly #files: readonly string[];
  /** The files that each name stands for: a file itself, the contents of a folder, or all files of that name. */
  readonly #contents = new Map<string, string[]>();
  readonly #scripts = new Map<string, string>(Object.entries(JSON.parse(readFileSync('package.json', 'utf8')).scripts));
  readonly #names = new Map<string, readonly string[]>();
  readonly #shared: ReadonlySet<string>;

  /** @param files All files of the repository. */
  constructor(files: readonly string[]) {
    this.#files = files;
    const support = files.filter((path) => isSupport(path) && !TEST_FILE.test(path));
    for (const path of support) {
      // Strings such as 'test' and '../..' are too common to stand for everything.
      for (let name = path; name !== '.' && name !== 'test'; name = dirname(name)) this.#add(name, path);
      if (isPage(path) || PROGRAM.test(path)) this.#add(basename(path), path);
    }
    // The configuration lists folders only to assign their tests to stages, so its names of folders count for nothing.
    const configuration = this.#reachedFrom(['vitest.config.ts'], (name) => files.includes(name));
    for (const path of configuration) this.#names.set(path, []);
    const named = this.#reachedFrom([...files.filter((path) => TEST_FILE.test(path)), ...this.#testsOf('python')]);
    const unnamed = support.filter((path) => !named.has(path) && !isPage(path));
    this.#shared = new Set([...files.filter((path) => !isSupport(path)), ...configuration, ...unnamed]);
  }

  of(stage: string): Input[] {
    if (WHOLE_STAGES.includes(stage)) return this.#files.map((path) => ({ path, ignoresComments: false }));
    const tests = this.#testsOf(stage);
    const own = this.#reachedFrom(tests);
    const readsComments = tests.some((path) => path.startsWith('test/house/'));
    return this.#files
      .filter((path) => own.has(path) || this.#shared.has(path))
      .map((path) => ({ path, ignoresComments: !readsComments && PRODUCT_CODE.test(path) }));
  }

  #testsOf(stage: string): string[] {
    // ruff checks the Python programs of other tests too.
    if (stage.startsWith('python')) return this.#files.filter((path) => /^test\/(python\/|.*\.py$)/.test(path));
    return stage === 'fresh-seeds' ? ['test/sim/main.ts', 'test/sim/node.sh'] : filesOf(stage);
  }

  #add(name: string, path: string): void {
    this.#contents.set(name, [...(this.#contents.get(name) ?? []), path]);
  }

  #reachedFrom(first: readonly string[], follows = (_name: string): boolean => true): Set<string> {
    const reached = new Set(first);
    const followed = new Set<string>();
    for (const path of reached) {
      if (!SUPPORT_CODE.test(path) && !first.includes(path)) continue;
      for (const name of this.#namesIn(path)) {
        if (followed.has(name) || !follows(name)) continue;
        followed.add(name);
        for (const next of this.#contents.get(name)!) reached.add(next);
      }
    }
    return reached;
  }

  /** A name may be relative to any folder above the file. A file that uses npm's scripts names what they name. */
  #namesIn(path: string): readonly string[] {
    const known = this.#names.get(path);
    if (known !== undefined) return known;
    const code = readFileSync(path, 'utf8').replace(COMMENT, '');
    const scripts = USES_SCRIPTS.test(code) ? code.match(WORD)!.map((word) => this.#scripts.get(word) ?? '') : [];
    const words = wordsOf([code, ...scripts].join('\n'));
    const folders = path.split('/').map((_, depth, parts) => parts.slice(0, depth).join('/'));
    const names = [...words]
      .flatMap((word) => (isPage(word) ? [basename(word)] : folders.map((folder) => join('.', folder, word))))
      .filter((name) => this.#contents.has(name));
    this.#names.set(path, names);
    return names;
  }
}

const isPage = (path: string): boolean => path.endsWith('.md');
const isSupport = (path: string): boolean => path.startsWith('test/') || isPage(path);

/** A path that ends with an expression, such as `docs/${page}.md`, stands for its folder. */
function wordsOf(text: string): Set<string> {
  const paths = (text.match(PATH) ?? []).map((path) => path.replace(/\/([^/]*\{)?$/, ''));
  const folders = (text.match(BUILDS_PATH) ?? []).flatMap((line) => line.match(WORD) ?? []);
  return new Set([...paths, ...folders].filter((word) => /\w/.test(word)));
}

/** A text with a template literal of several lines stays whole, because such a literal may contain anything. */
export function withoutComments(text: string): string {
  const code = text.replace(COMMENT, '');
  return code.split('\n').some((line) => line.split('`').length % 2 === 0) ? text : code;
}
