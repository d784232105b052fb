/**
 * Builds dist if it is missing or older than a source file. It is called by `npm start`, and by npm after `npm install`
 * in a checkout (also when npm installs from git) and before packing. package.json uses `postprepare` instead of
 * `prepare`, because newer versions of npm block dependencies with a `prepare` script, even if it would not run.
 */
const { spawnSync } = require('node:child_process');
const { existsSync, readdirSync, statSync } = require('node:fs');

const FILES = ['package.json', 'tsconfig.json', 'tsconfig.build.json', 'docs/openapi.json'];
const FOLDERS = ['bin', 'bench', 'src', 'storage'];

function isOutdated() {
  if (!existsSync('dist/.built')) return true;
  const builtAtMs = statSync('dist/.built').mtimeMs;
  const inFolders = FOLDERS.flatMap((folder) => readdirSync(folder, { recursive: true }).map((name) => `${folder}/${name}`));
  // The time of a folder reveals that a file was deleted.
  return [...FILES, ...FOLDERS, ...inFolders].some((path) => statSync(path, { throwIfNoEntry: false })?.mtimeMs > builtAtMs);
}

function tell(text) {
  process.stderr.write(`logdrive: ${text}\n`);
}

/** On Windows, npm is a batch file, which only a shell can start. */
function npm(words) {
  process.exitCode = spawnSync(`npm ${words}`, { shell: true, stdio: 'inherit' }).status ?? 1;
}

if (isOutdated()) {
  if (!existsSync('node_modules')) {
    tell(`installing the development dependencies in ${process.cwd()}`);
    // This runs the script again. The flags override settings that npx and npm pass on from the calling project.
    npm('install --no-global --include=dev --no-save');
  } else if (existsSync('node_modules/typescript')) {
    tell('building, this takes some seconds');
    npm('run --silent build');
  } else {
    tell(`not built in ${process.cwd()}, because the development dependencies are not installed`);
  }
}
