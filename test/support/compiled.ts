/**
 * Lets tests import compiled sources, which Node.js loads itself. Modules that vitest transforms call each other
 * through getters, and take about a third more processor time.
 *
 * A run compiles first if any source has changed, so the output is never stale, and runs on the same sources can share
 * it. It is separate from the build, because it has source maps.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { cpSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, relative, resolve } from 'node:path';
import type { Plugin } from 'vitest/config';

const OUT_DIR = 'dist/for-tests';
/** The sources of tsconfig.build.json. */
const SOURCE = /^(src(?!\/console\/)|storage|bin(?!\/build\/)|bench)\/.*\.ts$/;

/** Matches the paths of compiled modules. */
export const COMPILED: RegExp = new RegExp(`/${OUT_DIR}/`);

/** The global setup of vitest. The output appears complete or not at all. */
export function setup(): void {
  const stamp = `from-${hashOfSources()}`;
  if (existsSync(OUT_DIR)) {
    if (existsSync(`${OUT_DIR}/${stamp}`)) return;
    // The state of an incremental build would hide output that is missing, and keep that of deleted sources.
    rmSync(OUT_DIR, { recursive: true });
  }
  const dir = `${OUT_DIR}-${process.pid}`;
  const output = ['--outDir', dir, '--sourceMap', '--declaration', 'false', '--isolatedDeclarations', 'false'];
  const once = ['--noCheck', '--incremental', 'false', '--tsBuildInfoFile', 'null'];
  try {
    const tsc = ['node_modules/typescript/bin/tsc', '-p', 'tsconfig.build.json'];
    execFileSync(process.execPath, [...tsc, ...output, ...once], { stdio: 'inherit' });
    // A node looks for the files of the console beside its sources. On Windows, only administrators can create links.
    if (process.platform === 'win32') cpSync('dist/console', `${dir}/console`, { recursive: true });
    else symlinkSync('../console', `${dir}/console`);
    writeFileSync(`${dir}/${stamp}`, '');
    if (!existsSync(`${OUT_DIR}/${stamp}`)) renameSync(dir, OUT_DIR);
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

function hashOfSources(): string {
  const sources = ['src', 'storage', 'bin', 'bench']
    .flatMap((folder) => readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((path) => `${folder}/${path}`))
    .filter((path) => /\.(c?ts|json)$/.test(path));
  const hash = createHash('sha256');
  const others = ['docs/openapi.json', 'package-lock.json', 'tsconfig.json', 'tsconfig.build.json'];
  for (const path of [...others, ...sources.sort()]) hash.update(path).update(readFileSync(path));
  return hash.digest('hex');
}

export function importCompiled(): Plugin {
  return {
    name: 'import-compiled',
    enforce: 'pre',
    resolveId(specifier, importer) {
      if (importer === undefined || !specifier.startsWith('.')) return undefined;
      const path = relative('.', resolve(dirname(importer), specifier)).replaceAll('\\', '/');
      return SOURCE.test(path) ? resolve(OUT_DIR, path.replace(/\.ts$/, '.js')).replaceAll('\\', '/') : undefined;
    },
  };
}
