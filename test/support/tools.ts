/** Programs that some machines lack: promtool, kubectl, systemd-analyze. */
import { spawnSync } from 'node:child_process';
import { expect, type TestContext } from 'vitest';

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
