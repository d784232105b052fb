/** The command lines of a release and of today's build. */
import { Running } from '../../processes/support/command-line.ts';
import { logdrive } from '../../support/command.ts';
import type { Released } from '../../support/released.ts';
import { isSince } from './kind.ts';

/** The default request timeout would race the machine. */
const ENV = { LOGDRIVE_TIMEOUT: '2m' };

/** Starts a command of a release, or of today's build, as a process. */
export function startCommand(words: readonly string[], release?: Released): Running {
  const running = new Running(words, { env: ENV, ...(release && { program: release.executable }) });
  running.process.stdin.end();
  return running;
}

/** Returns the output of a command that must succeed. It runs within the test's process if its version allows that. */
export async function runCommand(words: readonly string[], release?: Released): Promise<string> {
  const { code, stdout, stderr } =
    release === undefined || isSince(release.version, '0.3.0')
      ? await logdrive(words, { env: ENV, ...(release && { run: await release.commandLine() }) })
      : await startCommand(words, release).finished();
  if (code === 0) return stdout.toString();
  const command = `logdrive ${words.slice(0, 2).join(' ')} of ${release?.version ?? 'today'}`;
  throw new Error(`${command} ended with code ${code}: ${stderr}`);
}

export function topicFlags(topics: readonly string[]): string[] {
  return topics.flatMap((topic) => ['-t', topic]);
}
