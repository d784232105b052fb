/** The syntax of the commands that `logdrive dev` suggests. */
import { shellWord } from '../../../src/base/format.ts';
import { IS_WINDOWS } from '../../cli/windows.ts';

interface Shell {
  /** Quotes a path. */
  word(path: string): string;
  /** Sets the variables with which a client reaches a secure cluster. */
  login(caFile: string, tokenFile: string): string;
  readonly kill: string;
  readonly endOfInput: string;
}

const POSIX: Shell = {
  word: shellWord,
  login: (caFile, tokenFile) =>
    `export LOGDRIVE_CA=${shellWord(caFile)} LOGDRIVE_TOKEN="$(cat ${shellWord(tokenFile)})"`,
  kill: 'kill -9',
  endOfInput: 'Ctrl-D',
};

const literal = (text: string): string => `'${text.replaceAll("'", "''")}'`;

/** Except for login(), these also work in cmd.exe. */
const POWERSHELL: Shell = {
  word: (path) => `"${path}"`,
  login: (caFile, tokenFile) =>
    `$env:LOGDRIVE_CA = ${literal(caFile)}; $env:LOGDRIVE_TOKEN = Get-Content -LiteralPath ${literal(tokenFile)}`,
  kill: 'taskkill /F /PID',
  endOfInput: 'Ctrl-C',
};

export const SHELL: Shell = IS_WINDOWS ? POWERSHELL : POSIX;
