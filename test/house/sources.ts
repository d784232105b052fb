/** Reads source files with their imports, types included. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, posix, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT: string = fileURLToPath(new URL('../..', import.meta.url));

export interface SourceFile {
  /** From the root of the repository, with slashes. */
  readonly path: string;
  readonly text: string;
  /** The text with blanks instead of comments; line numbers stay the same. */
  readonly code: string;
  /** Paths from the root for relative imports, else the name as written. */
  readonly imports: readonly string[];
}

export function readSources(folders: readonly string[], names: RegExp = /\.(c?ts|tsx)$/): SourceFile[] {
  return folders.flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, withFileTypes: true })
      .filter((item) => item.isFile() && names.test(item.name))
      .map((item) => readSource(relative(ROOT, join(item.parentPath, item.name)).replaceAll(sep, '/'))),
  );
}

export function readSource(path: string): SourceFile {
  const text = readFileSync(join(ROOT, path), 'utf8');
  const code = withoutComments(text);
  return { path, text, code, imports: importsOf(path, code) };
}

/** Strings and comments. Strings come first, so that a // in a string does not begin a comment. */
const TOKEN = /'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*"|`(?:[^`\\]|\\.)*`|\/\/[^\n]*|\/\*[\s\S]*?\*\//g;

const isComment = (token: string): boolean => /^\/[/*]/.test(token);

function withoutComments(text: string): string {
  return text.replace(TOKEN, (found) => (isComment(found) ? found.replace(/[^\n]/g, ' ') : found));
}

/** The lines of `text` without strings. */
export function linesWithoutStrings(text: string): string[] {
  return text.replace(TOKEN, (found) => (isComment(found) ? found : found.replace(/[^\n]+/g, ''))).split('\n');
}

function importsOf(path: string, code: string): string[] {
  const pattern = /(?:(?<!\.)\bfrom\s|\bimport\s*\(|\bimport\s)\s*'([^']+)'/g;
  return [...code.matchAll(pattern)].map((match) => {
    const name = match[1]!;
    return name.startsWith('.') ? posix.join(posix.dirname(path), name) : name;
  });
}
