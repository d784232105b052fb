/**
 * Loaded into a node before it starts (NODE_OPTIONS=--import). SIGUSR2 occupies every thread of the pool, as queued
 * flushes do when a disk hangs under load. The threads wait until the FIFO `<data directory>.fifo` has a writer.
 */
import fs from 'node:fs';

const FIFO = `${process.argv[process.argv.indexOf('--data-dir') + 1]}.fifo`;
/** This is more than the pool has threads. */
const CALLS = 128;

process.on('SIGUSR2', () => {
  for (let call = 0; call < CALLS; call++) {
    fs.open(FIFO, 'r', (error, fd) => {
      if (error) throw error;
      fs.closeSync(fd);
    });
  }
  fs.writeSync(2, 'the thread pool hangs\n');
});
