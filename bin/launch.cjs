#!/usr/bin/env node
/**
 * Entry point of `npx logdrive`. The package contains the built command line, and `npm install` builds it in a checkout.
 * A clone that another project installs as a folder is only linked by npm, so it is built here on first use.
 */
const { existsSync } = require('node:fs');
const { join } = require('node:path');

// npm only warns about `engines`.
const oldest = require('../package.json').engines.node.slice('>='.length);
const [major, minor] = process.versions.node.split('.').map(Number);
const [majorMin, minorMin] = oldest.split('.').map(Number);
if (major < majorMin || (major === majorMin && minor < minorMin)) {
  console.error(`logdrive: this is Node.js ${process.versions.node}; install Node.js ${oldest} or newer`);
  process.exit(1);
}

const root = join(__dirname, '..');
const built = join(root, 'dist/bin/logdrive.cjs');
if (!existsSync(built)) {
  const { spawnSync } = require('node:child_process');
  // Output of the build goes to stderr: stdout of a command may be piped.
  const script = 'bin/build/build-if-needed.cjs';
  const { status } = spawnSync(process.execPath, [script], { cwd: root, stdio: ['ignore', 2, 2] });
  if (status !== 0) process.exit(status ?? 1);
}
require(built);
