/** Finds what the JavaScript and the type declarations of an unpacked package import. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';

export interface PackageImports {
  /** The names of the imported packages, sorted. */
  readonly packages: readonly string[];
  /** The relative imports of declarations whose files the package lacks. */
  readonly missingFiles: readonly string[];
}

const COMMENT = /\/\*[\s\S]*?\*\//g;
const IMPORT = /(?:\bfrom |\bimport[ (])['"]([^'"]+)['"]/g;
const PACKAGE_NAME = /^(@[^/]+\/)?[^/]+/;

export async function importsOfPackage(root: string): Promise<PackageImports> {
  const specifiers = await importsOfCode(root);
  const missingFiles: string[] = [];
  for (const file of globSync('dist/**/*.d.{ts,cts}', { cwd: root })) {
    const code = readFileSync(join(root, file), 'utf8').replaceAll(COMMENT, '');
    for (const specifier of code.matchAll(IMPORT).map((match) => match[1]!)) {
      specifiers.push(specifier);
      const declaration = join(root, dirname(file), specifier.replace(/\.(c?)[jt]s$/, '.d.$1ts'));
      if (specifier.startsWith('.') && !existsSync(declaration)) missingFiles.push(`${file} imports ${specifier}`);
    }
  }
  const external = specifiers.filter((specifier) => !specifier.startsWith('.') && !isBuiltin(specifier));
  const packages = new Set(external.map((specifier) => PACKAGE_NAME.exec(specifier)![0]));
  return { packages: [...packages].sort(), missingFiles };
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
