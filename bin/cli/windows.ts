/** What commands do differently on Windows, which has batch files, and no signals. */
import { spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { basename, delimiter, extname, resolve } from 'node:path';
import { UsageError } from '../../src/base/usage-error.ts';

export const IS_WINDOWS: boolean = process.platform === 'win32';

export const FOR_DEVELOPMENT: string =
  'On Windows, logdrive is for development: a power cut may lose confirmed records, and admin.json and keys are not ' +
  'private. Use Linux in production';

/** The extensions of programs, in the order in which cmd.exe tries them. */
const EXTENSIONS: readonly string[] = ['.com', '.exe', '.bat', '.cmd'];
const BATCH_FILE = /\.(bat|cmd)$/i;
/** cmd.exe interprets these characters even between quotes. */
const UNQUOTABLE = /[%\r\n]/;

export interface BatchCommand {
  readonly program: string;
  /** The arguments are quoted already. */
  readonly args: readonly string[];
}

/**
 * The command that runs a batch file such as `npm`, which only cmd.exe can start. Undefined for any other program.
 * @throws UsageError for an argument that cmd.exe would change.
 */
export function batchCommand(program: string, args: readonly string[]): BatchCommand | undefined {
  const file = findProgram(program);
  if (file === undefined || !BATCH_FILE.test(file)) return undefined;
  const words = [file, ...args];
  if (words.some((word) => UNQUOTABLE.test(word))) {
    throw new UsageError(
      `cannot run ${program}: the path and arguments of a batch file cannot contain % or a line break`,
    );
  }
  return {
    program: process.env.ComSpec ?? 'cmd.exe',
    args: ['/d', '/v:off', '/s', '/c', `"${words.map(quoted).join(' ')}"`],
  };
}

/** Searches the working directory and then PATH, as Windows does. */
function findProgram(program: string): string | undefined {
  const folders = basename(program) === program ? ['.', ...(process.env.PATH ?? '').split(delimiter)] : ['.'];
  const hasExtension = EXTENSIONS.includes(extname(program).toLowerCase());
  const names = hasExtension ? [program] : EXTENSIONS.map((extension) => program + extension);
  const paths = folders.flatMap((folder) => names.map((name) => resolve(folder.replaceAll('"', ''), name)));
  return paths.find(isFile);
}

function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    // PATH may name folders that do not exist, or that this account cannot read.
    return false;
  }
}

/** Plain words stay unquoted, because a batch file may compare them. Quotes and backslashes before one are doubled. */
function quoted(word: string): string {
  if (/^[\w./:\\@+-]+$/.test(word)) return word;
  return `"${word.replaceAll(/(\\*)("|$)/g, '$1$1$2$2')}"`;
}

/** Kills a process and its descendants. @returns whether that succeeded. */
export function killTree(pid: number): boolean {
  return spawnSync('taskkill', ['/F', '/T', '/PID', String(pid)], { stdio: 'ignore' }).status === 0;
}
