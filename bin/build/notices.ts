/** The license notices of the packages that bundles contain. Their licenses require a notice in each copy. */
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { BuildResult } from 'esbuild';

const PACKAGE_FOLDER = /^.*node_modules\/(@[^/]+\/)?[^/]+/;
const LICENSE_FILE = /^(licen[cs]e|notice|copying)/i;

/** @param builds The results of builds in `root` with the option `metafile`. */
export async function writeNotices(root: string, outDir: string, builds: readonly BuildResult[]): Promise<void> {
  await writeFile(join(outDir, 'THIRD-PARTY-NOTICES.txt'), await noticesOf(packageFoldersOf(root, builds)));
}

/** A comment for a bundle that is copied without other files. It also has logdrive's own license. */
export async function licenseBanner(root: string, build: BuildResult): Promise<string> {
  // Minifiers keep a comment that begins with an exclamation mark.
  return `/*!\n${await noticesOf([root, ...packageFoldersOf(root, [build])])}*/\n`;
}

function packageFoldersOf(root: string, builds: readonly BuildResult[]): string[] {
  const outputs = builds.flatMap(({ metafile }) => Object.values(metafile!.outputs));
  const inputs = outputs.flatMap(({ inputs }) => Object.keys(inputs));
  const folders = new Set(inputs.flatMap((path) => PACKAGE_FOLDER.exec(path)?.[0] ?? []));
  return [...folders].sort().map((folder) => resolve(root, folder));
}

async function noticesOf(folders: readonly string[]): Promise<string> {
  return (await Promise.all(folders.map(noticeOf))).join('\n');
}

async function noticeOf(folder: string): Promise<string> {
  const read = (file: string): Promise<string> => readFile(join(folder, file), 'utf8');
  const { name, version } = JSON.parse(await read('package.json')) as { name: string; version: string };
  const files = (await readdir(folder)).filter((file) => LICENSE_FILE.test(file)).sort();
  if (files.length === 0) throw new Error(`${name} cannot be bundled, because ${folder} has no license file`);
  return `===== ${name} ${version} =====\n\n${(await Promise.all(files.map(read))).join('\n').trim()}\n`;
}
