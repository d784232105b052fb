/** An empty folder with the built package, in which a test saves and runs the examples of the manual. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { expect } from 'vitest';
import { eventually } from '../../support/eventually.ts';

export interface Program {
  readonly child: ChildProcessWithoutNullStreams;
  readonly ended: Promise<unknown[]>;
  lines(): string[];
  stderr(): string;
  /** Waits for a line of stdout that starts with the text, and returns that line. */
  prints(text: string): Promise<string>;
}

export class ReaderProject {
  readonly #folder = mkdtempSync(join(tmpdir(), 'logdrive-manual-'));
  readonly #programs: Program[] = [];
  readonly #readdress: (text: string) => string;

  /** @param readdress Replaces the manual's addresses with those of the test. */
  constructor(readdress: (text: string) => string) {
    this.#readdress = readdress;
    mkdirSync(join(this.#folder, 'node_modules'));
    symlinkSync(resolve('.'), join(this.#folder, 'node_modules/logdrive'));
    for (const name of ['fastify', 'kafkajs']) {
      symlinkSync(resolve('node_modules', name), join(this.#folder, 'node_modules', name));
    }
  }

  /** Saves the first JavaScript or HTML example after `marker`. */
  save(document: string, file: string, marker = `\`${file}\``): void {
    const text = readFileSync(document, 'utf8');
    expect(text).toContain(marker);
    const [, code] = /^```(?:js|html)\n(.*?)^```/ms.exec(text.slice(text.indexOf(marker)))!;
    writeFileSync(join(this.#folder, file), this.#readdress(code!));
  }

  node(args: readonly string[], env: NodeJS.ProcessEnv = {}): Program {
    const child = spawn(process.execPath, args, { cwd: this.#folder, env: { ...process.env, ...env } });
    let [stdout, stderr] = ['', ''];
    child.stdout.on('data', (chunk: Buffer) => (stdout += chunk));
    child.stderr.on('data', (chunk: Buffer) => (stderr += chunk));
    const lines = (): string[] => stdout.split('\n').slice(0, -1);
    const prints = (text: string): Promise<string> => {
      const check = (): string | undefined => {
        expect(`\n${stdout}`, stderr).toContain(`\n${text}`);
        return lines().find((line) => line.startsWith(text));
      };
      return eventually(check, { what: text });
    };
    const program = { child, ended: once(child, 'close'), lines, stderr: () => stderr, prints };
    this.#programs.push(program);
    return program;
  }

  async remove(): Promise<void> {
    for (const { child } of this.#programs) child.kill('SIGKILL');
    await Promise.all(this.#programs.map(({ ended }) => ended));
    // The nodes of a killed `logdrive dev` may still write for a moment.
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 10 });
  }
}

/** Waits until the program has succeeded, and returns its lines. */
export async function outputOf(program: Program): Promise<string[]> {
  expect(await program.ended, program.stderr()).toEqual([0, null]);
  return program.lines();
}
