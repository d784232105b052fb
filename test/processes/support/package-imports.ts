/** Finds what the JavaScript and the type declarations of an unpacked package import. */
import { globSync, readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';

const COMMENT = /\/\*[\s\S]*?\*\//g;
const IMPORT = /(?:\bfrom |\bimport[ (])['"]([^'"]+)['"]/g;
const PACKAGE_NAME = /^(@[^/]+\/)?[^/]+/;
const DECLARATION_IN_MANIFEST = /(?<="\.\/)[^"]+\.d\.c?ts(?=")/g;

/** The names of the imported packages, sorted. */
export async function packagesImportedBy(root: string): Promise<string[]> {
  const ofDeclarations = reachableDeclarations(root).flatMap((file) => importsOfDeclaration(join(root, file)));
  const specifiers = [...(await importsOfCode(root)), ...ofDeclarations];
  const external = specifiers.filter((specifier) => !specifier.startsWith('.') && !isBuiltin(specifier));
  return [...new Set(external.map((specifier) => PACKAGE_NAME.exec(specifier)![0]))].sort();
}

/** The declarations that package.json names and all that they import, sorted. @throws Error if one is missing. */
export function reachableDeclarations(root: string): string[] {
  const files = new Set(readFileSync(join(root, 'package.json'), 'utf8').match(DECLARATION_IN_MANIFEST));
  // The loop also visits the files that it adds.
  for (const file of files) {
    for (const specifier of importsOfDeclaration(join(root, file))) {
      if (specifier.startsWith('.')) files.add(join(dirname(file), specifier.replace(/\.(c?)[jt]s$/, '.d.$1ts')));
    }
  }
  return [...files].sort();
}

function importsOfDeclaration(path: string): string[] {
  const code = readFileSync(path, 'utf8').replaceAll(COMMENT, '');
  return Array.from(code.matchAll(IMPORT), (match) => match[1]!);
}

/** A parser reads the bundles, because their strings contain text that looks like an import. */
async function importsOfCode(root: string): Promise<string[]> {
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints: globSync('{bin,dist}/**/*.{js,cjs}', { cwd: root }),
    entryNames: '[dir]/[name]-[hash]',
    outdir: 'unwritten',
    write: false,
    bundle: true,
    external: ['*'],
    format: 'esm',
    platform: 'node',
    metafile: true,
    logLevel: 'error',
  });
  const imports = Object.values(metafile.outputs).flatMap((output) => output.imports);
  return imports.map(({ path }) => path);
}
