/** Programs that some machines lack: promtool, kubectl, systemd-analyze. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, type TestContext } from 'vitest';

/** The path of a row of .ci/tools. It exists only after .ci/install-tools, and with the variables of .ci/env. */
export function toolPath(name: string): string {
  return join(process.env.TEST_TOOLS ?? '', 'bin', name);
}

export function hasTools(...names: readonly string[]): boolean {
  return names.every((name) => existsSync(toolPath(name)));
}

export function skipWithout(context: TestContext, program: string): void {
  context.skip(spawnSync('sh', ['-c', 'command -v "$0"', program]).status !== 0, `${program} is not installed`);
}

/** Runs a program that checks files, and expects exit code 0. Without the program, the test is reported as skipped. */
export function expectAccepted(context: TestContext, program: string, args: readonly string[]): string {
  skipWithout(context, program);
  const { error, status, stdout, stderr } = spawnSync(program, args, { encoding: 'utf8' });
  expect(status, `${program} ${args.join(' ')}\n${error ?? ''}${stdout}${stderr}`).toBe(0);
  return stdout;
}
