/**
 * Loaded into a node before it starts (NODE_OPTIONS=--import): from SIGUSR2 on, durable writes fail with the error that
 * FAIL_WRITES_WITH names, as those of a disk that died or was remounted read-only; until the next SIGUSR2.
 */
import fs from 'node:fs';

const { writev, writevSync } = fs;
let isFailing = false;

process.on('SIGUSR2', () => {
  const code = process.env.FAIL_WRITES_WITH;
  isFailing = !isFailing;
  const failure = (fd, [chunk]) => {
const file = Buffer.from(chunk).includes('LDWITNS') ? 'the witness' : `inode ${fs.fstatSync(fd).ino}`;
    process.stderr.write(`failing a write to ${file} with ${code}\n`);
    return Object.assign(new Error(code), { code });
  };
  fs.writev = !isFailing ? writev : (fd, chunks, _position, done) => setImmediate(done, failure(fd, chunks), 0);
  fs.writevSync = !isFailing
    ? writevSync
    : (fd, chunks) => {
        throw failure(fd, chunks);
      };
});
