/** Loaded into a command (NODE_OPTIONS=--import): it gets SIGTERM as soon as it has started a program. */
import { ChildProcess } from 'node:child_process';

const { spawn } = ChildProcess.prototype;

ChildProcess.prototype.spawn = function (options) {
  const result = spawn.call(this, options);
  process.kill(process.pid, 'SIGTERM');
  return result;
};
