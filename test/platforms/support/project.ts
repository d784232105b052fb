/** A developer's project on a target, in a folder with a space. It has installed the tarball of this checkout. */
import { type ChildProcess, execFileSync, execSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'vitest';
import { eventually, within } from '../../support/eventually.ts';
import { type Target, TOOLS, WINE } from './targets.ts';

export const LOGDRIVE = 'node_modules/logdrive/bin/launch.cjs';
/** Under emulation, a start of three nodes takes most of a minute. */
const TIMEOUT_MS = 300_000;

export class Program {
  readonly child: ChildProcess;
  readonly #output: string;
  readonly #imitatesCtrlC: boolean;
  readonly #exit: Promise<unknown>;

  constructor(child: ChildProcess, output: string, imitatesCtrlC: boolean) {
    this.child = child;
    this.#output = output;
    this.#imitatesCtrlC = imitatesCtrlC;
    this.#exit = once(child, 'exit');
  }

  get hasEnded(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null;
  }

  text(): string {
    return fs.readFileSync(this.#output, 'utf8');
  }

  async prints(pattern: RegExp): Promise<RegExpExecArray> {
    const isOver = (): boolean => this.hasEnded || pattern.test(this.text());
    await eventually(isOver, { what: `${pattern} in ${this.#output}`, timeoutMs: TIMEOUT_MS, pollMs: 100 });
    expect(this.text()).toMatch(pattern);
    return pattern.exec(this.text())!;
  }

  /** @param code The expected exit code, or 'any'. @returns the output. */
  async ends(code: number | 'any' = 0): Promise<string> {
    await within(this.#exit, { what: `the end of ${this.#output}`, timeoutMs: TIMEOUT_MS });
    if (code !== 'any') expect(this.child.exitCode, this.text()).toBe(code);
    return this.text();
  }

  /** Wine turns SIGINT into Ctrl-C. Windows itself can send that only to a whole console. */
  pressCtrlC(): void {
    if (this.#imitatesCtrlC) fs.writeFileSync(`${this.#output}.ctrl-c`, '');
    else this.child.kill('SIGINT');
  }
}

export class Project {
  readonly isWindows: boolean;
  readonly #target: Target;
  /** Short, because macOS limits the path of a socket to 103 bytes. */
  readonly #home = fs.mkdtempSync(join(process.platform === 'darwin' ? '/tmp' : tmpdir(), 'ld-'));
  readonly #prefix: string | undefined;
  readonly #folder: string;
  readonly #programs: Program[] = [];

  constructor(target: Target) {
    this.#target = target;
    this.isWindows = target.reports.startsWith('win32');
    this.#prefix = target.node[0] === WINE ? join(this.#home, 'wine') : undefined;
    this.#folder = join(this.#prefix === undefined ? this.#home : join(this.#prefix, 'drive_c'), 'my shop');
  }

  install(): void {
    if (this.#prefix !== undefined) execFileSync('cp', ['--archive', join(TOOLS, 'prefix'), this.#prefix]);
    fs.mkdirSync(this.path('output'), { recursive: true });
    this.write('package.json', '{}');
    for (const name of ['app.mjs', 'imitate.cjs']) fs.copyFileSync(`test/platforms/support/${name}`, this.path(name));
    const pack = `npm pack --silent --ignore-scripts --pack-destination "${this.#folder}"`;
    const tarball = execSync(pack, { encoding: 'utf8' }).trim();
    execSync(`npm install --silent --no-audit --no-fund --prefer-offline ./${tarball} kafkajs@2.2.4`, {
      cwd: this.#folder,
    });
    // Otherwise Wine would boot again whenever no program has run for some seconds.
    this.#wineServer('--persistent');
  }

  /** The path of a file on this machine. */
  path(...names: readonly string[]): string {
    return join(this.#folder, ...names);
  }

  /** A relative path as a user of the target writes it. */
  typed(path: string): string {
    return this.isWindows ? path.replaceAll('/', '\\') : path;
  }

  /** Whether an absolute path of the target exists. */
  exists(path: string): boolean {
    if (this.#prefix === undefined) return fs.existsSync(path);
    return fs.existsSync(
      join(this.#prefix, 'dosdevices', path.replace(/^./, (drive) => drive.toLowerCase()).replaceAll('\\', '/')),
    );
  }

  write(name: string, text: string): void {
    fs.writeFileSync(this.path(name), text, { mode: 0o755 });
  }

  /** Starts Node.js. Its output goes to a file, because under Wine it cannot use a pipe of Linux. */
  start(args: readonly (string | number)[], variables: Readonly<Record<string, string>> = {}): Program {
    const { node, imitates } = this.#target;
    const output = `output/${this.#programs.length}.txt`;
    const env = { ...this.#env(), OUTPUT_FILE: output, ...variables };
    const fd = fs.openSync(this.path(output), 'a');
    const child = spawn(node[0], [...node.slice(1), ...args.map(String)], {
      cwd: this.#folder,
      env,
      stdio: ['ignore', fd, fd],
    });
    fs.closeSync(fd);
    const program = new Program(child, this.path(output), imitates.includes('ctrl-c'));
    this.#programs.push(program);
    return program;
  }

  /** Runs a command of logdrive. @returns its output. */
  logdrive(...args: readonly (string | number)[]): Promise<string> {
    return this.start([LOGDRIVE, ...args]).ends();
  }

  /** Runs a step of app.mjs. @returns its output. */
  app(step: string, ...args: readonly (string | number)[]): Promise<string> {
    return this.start(['app.mjs', step, ...args]).ends();
  }

  async remove(): Promise<void> {
    // The nodes of `dev` end when it does.
    for (const { child } of this.#programs) child.kill('SIGKILL');
    this.#wineServer('--kill');
    this.#wineServer('--wait');
    await fs.promises.rm(this.#home, { recursive: true, force: true, maxRetries: 20 });
  }

  #env(): NodeJS.ProcessEnv {
    const { imitates, env } = this.#target;
    const wine = { WINEPREFIX: this.#prefix, WINEDEBUG: '-all', WINEDLLOVERRIDES: 'mscoree=;mshtml=;winedbg.exe=' };
    const inherited = Object.entries(process.env).filter(([name]) => !/^(LOGDRIVE_|NODE_|FORCE_COLOR)/.test(name));
    const own = { NODE_OPTIONS: '--require ./imitate.cjs', IMITATE: imitates.join() };
    return { ...Object.fromEntries(inherited), ...wine, ...own, ...env };
  }

  /** Controls only the processes of this project's prefix. */
  #wineServer(flag: string): void {
    if (this.#prefix === undefined) return;
    spawnSync(join(dirname(WINE), 'wineserver'), [flag], { env: this.#env(), stdio: 'ignore' });
  }
}
