/**
 * Loaded into a node before it starts (NODE_OPTIONS=--import). The disk is too slow for inline flushes until SIGUSR2,
 * and fast from then on. Inline flushes hang until the file `<data directory>.released` exists.
 */
import fs from 'node:fs';

const SLOW_MS = 5;
const RELEASED = `${process.argv[process.argv.indexOf('--data-dir') + 1]}.released`;
const { open, writevSync } = fs;
let isFast = false;

process.on('SIGUSR2', () => {
  isFast = true;
});

// Writes end in the page cache, so that the speed of the real disk does not matter.
fs.open = (path, flags, ...rest) => open(path, typeof flags === 'number' ? flags & ~fs.constants.O_DSYNC : flags, ...rest);
fs.fdatasync = (_fd, done) => done(null);

fs.writev = (fd, chunks, position, done) => {
  const written = writevSync(fd, chunks, position);
  if (isFast) done(null, written);
  else setTimeout(done, SLOW_MS, null, written);
};

fs.writevSync = (...args) => {
  fs.writeSync(2, 'an inline flush hangs\n');
  do Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 150);
  while (!fs.existsSync(RELEASED));
  return writevSync(...args);
};
