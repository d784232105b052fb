/** A process of an example, which is killed at the end of the test. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { onTestFinished } from 'vitest';

export class ExampleProcess {
  /** Resolves with the exit code and the signal. */
  readonly ended: Promise<unknown[]>;
  /** Standard output and standard error so far. */
  output = '';
  readonly #child: ChildProcessWithoutNullStreams;

  constructor(program: string, env: NodeJS.ProcessEnv) {
    this.#child = spawn(process.execPath, [program], { env: { ...process.env, ...env } });
    this.ended = once(this.#child, 'close');
    for (const stream of [this.#child.stdout, this.#child.stderr]) stream.on('data', (text) => (this.output += text));
    onTestFinished(async () => void (await this.stop('SIGKILL')));
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  stop(signal: NodeJS.Signals): Promise<unknown[]> {
    this.signal(signal);
    return this.ended;
  }
}
