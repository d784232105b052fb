/** The command line `logdrive`. Started by logdrive.cjs, which sets the size of the thread pool first. */
import { closeSync } from 'node:fs';
import { isatty } from 'node:tty';
import { runCommand } from './run-command.ts';

// At its exit Node.js restores the settings of each terminal that it still has open, and aborts if that one is gone.
const terminals = [0, 1, 2].filter((descriptor) => isatty(descriptor));
process.on('exit', () => {
  for (const descriptor of terminals) if (!isatty(descriptor)) closeSync(descriptor);
});

// Setting process.exitCode is not enough: a socket or timer that a failed command left open would keep the process
// running.
process.exit(await runCommand(process.argv.slice(2), process));
