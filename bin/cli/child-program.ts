/**
 * A program that a command runs, with the same output, and the same input unless it gets one of its own.
 *
 * It has a process group of its own, so that signals also reach the processes that a script has started. Only a program
 * that may read from the terminal stays in the group of the command, so that Ctrl-C and Ctrl-Z reach both.
 * Windows has neither groups nor signals, so there the program is killed together with its descendants.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { constants } from 'node:os';
import { basename, delimiter, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isatty } from 'node:tty';
import { UsageError } from '../../src/base/usage-error.ts';
import { EXIT_SIGNALLED } from './signals.ts';
import { batchCommand, IS_WINDOWS, killTree } from './windows.ts';

const SIGNAL_MAX = 31;
const POLL_MS = 20;

/** Whether a signal ended the program, or the last program that a script ran. */
export function isSignalled(exitCode: number): boolean {
  return exitCode > EXIT_SIGNALLED && exitCode <= EXIT_SIGNALLED + SIGNAL_MAX;
}

function cannotRun(program: string, cause: Error): UsageError {
  return new UsageError(`cannot run ${program}: ${reasonOf(program, cause)}`, { cause });
}

/** The system also reports ENOENT for a script whose interpreter does not exist. */
function reasonOf(program: string, error: NodeJS.ErrnoException): string {
  // Windows searches the working directory too.
  const searched = [...(IS_WINDOWS ? [''] : []), ...(process.env.PATH ?? '').split(delimiter)];
  const folders = isPath(program) ? [''] : searched;
  const path = folders.map((folder) => join(folder, program)).find((each) => existsSync(each));
  if (path === undefined) return missingReason(program);
  if (statSync(path).isDirectory()) return 'it is a folder';
  if (error.code === 'EACCES') return IS_WINDOWS ? error.message : `it is not executable: chmod +x ${path}`;
  if (IS_WINDOWS) return 'Windows runs only programs and batch files; name its interpreter before it';
  if (error.code !== 'ENOENT') return error.message;
  const [, interpreter] = /^#!\s*([^\n ]+)/.exec(readFileSync(path, 'latin1')) ?? [];
  if (interpreter === undefined) return error.message;
  return interpreter.endsWith('\r')
    ? 'its lines end with CR LF, as on Windows; remove the CR: sed -i "s/\\r$//" FILE'
    : `its first line names the interpreter ${interpreter}, which does not exist`;
}

function isPath(program: string): boolean {
  return basename(program) !== program;
}

function missingReason(program: string): string {
  const [first = ''] = program.split(' ');
  if (first !== program && first !== '') {
    return 'there is no such program; pass its arguments as separate words, outside the quotes';
  }
  const isHere = !isPath(program) && existsSync(program);
  return isHere ? `it is in this folder, and not in PATH: ./${program}` : 'there is no such program';
}

export interface ChildOptions {
  readonly env: Readonly<Record<string, string>>;
  readonly input?: Uint8Array | undefined;
}

export class ChildProgram {
  /** Resolves with its exit code. @throws UsageError if it cannot be started. */
  readonly ended: Promise<number>;
  readonly #child: ChildProcess;
  readonly #hasGroup: boolean;

  /** @throws UsageError if it cannot be started. */
  constructor([program, ...args]: readonly string[], { env, input }: ChildOptions) {
    if (!program) throw new UsageError('the program after -- is empty');
    const usesTerminal = input === undefined && [0, 1, 2].some((descriptor) => isatty(descriptor));
    this.#hasGroup = !usesTerminal && !IS_WINDOWS;
    const batch = IS_WINDOWS ? batchCommand(program, args) : undefined;
    let child: ChildProcess;
    try {
      child = spawn(batch?.program ?? program, batch?.args ?? args, {
        stdio: [input === undefined ? 'inherit' : 'pipe', 'inherit', 'inherit'],
        env: { ...process.env, ...env },
        detached: this.#hasGroup,
        windowsVerbatimArguments: batch !== undefined,
      });
    } catch (error) {
      // spawn() emits only the most common failures as events, and throws the others.
      throw cannotRun(program, error as Error);
    }
    this.#child = child;
    // A program need not read its input.
    child.stdin?.on('error', () => undefined).end(input);
    this.ended = new Promise((resolve, reject) => {
      child.on('error', (error) => reject(cannotRun(program, error)));
      child.on('exit', (code, signal) => resolve(code ?? EXIT_SIGNALLED + constants.signals[signal!]));
    });
  }

  /** Passes a signal on that this process has received. */
  forward(signal: NodeJS.Signals): void {
    // The terminal has sent these to the program as well.
    if (this.#hasGroup || !['SIGINT', 'SIGQUIT'].includes(signal)) this.#send(signal);
  }

  /** Sends SIGTERM, and SIGKILL to what is left after `graceMs`. */
  async stop(graceMs: number): Promise<void> {
    const deadlineMs = performance.now() + graceMs;
    this.#send('SIGTERM');
    while (this.#send(0) && performance.now() < deadlineMs) await delay(POLL_MS);
    this.#send('SIGKILL');
    await this.ended;
  }

  /** @returns false if the program and all processes of its group have ended. */
  #send(signal: NodeJS.Signals | 0): boolean {
    const { pid } = this.#child;
    if (pid === undefined) return false;
    // Once the program has ended, its pid may belong to another process.
    if (IS_WINDOWS && signal !== 0 && this.#child.kill(0) && killTree(pid)) return true;
    if (!this.#hasGroup) return this.#child.kill(signal);
    try {
      return process.kill(-pid, signal);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
      throw error;
    }
  }
}
