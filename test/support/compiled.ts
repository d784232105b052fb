/**
 * Lets tests import compiled sources, which Node.js loads itself. Modules that vitest transforms call each other
 * through getters, and take about a third more processor time.
 *
 * Each run compiles first, so the output is never stale. It is separate from the build, because it has source maps.
 */
import { execFileSync } from 'node:child_process';
import { rmSync, symlinkSync } from 'node:fs';
import { dirname, relative, resolve } from 'node:path';
import type { Plugin } from 'vitest/config';

const OUT_DIR = 'dist/for-tests';
/** The sources of tsconfig.build.json. */
const SOURCE = /^(src(?!\/console\/)|storage|bin|bench)\/.*\.ts$/;

/** Matches the paths of compiled modules. */
export const COMPILED: RegExp = new RegExp(`/${OUT_DIR}/`);

/** The global setup of vitest. */
export function setup(): void {
  const output = ['--outDir', OUT_DIR, '--sourceMap', '--declaration', 'false', '--isolatedDeclarations', 'false'];
  // The state of an incremental build would hide output that is missing, and keep that of deleted sources.
  rmSync(OUT_DIR, { recursive: true, force: true });
  const once = ['--noCheck', '--incremental', 'false', '--tsBuildInfoFile', 'null'];
  execFileSync('node_modules/.bin/tsc', ['-p', 'tsconfig.build.json', ...output, ...once], { stdio: 'inherit' });
  // A node looks for the files of the console beside its sources.
  symlinkSync('../console', `${OUT_DIR}/console`);
}

export function importCompiled(): Plugin {
  return {
    name: 'import-compiled',
    enforce: 'pre',
    resolveId(specifier, importer) {
      if (importer === undefined || !specifier.startsWith('.')) return undefined;
      const path = relative('.', resolve(dirname(importer), specifier));
      return SOURCE.test(path) ? resolve(OUT_DIR, path.replace(/\.ts$/, '.js')) : undefined;
    },
  };
}
