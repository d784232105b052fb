/**
 * Commands for a state machine that arrive in one event-loop tick share an entry: each costs some bytes in the
 * log, and no flush of its own.
 */
import { encodeControl } from '../state/control.ts';
import type { QueuedAppend, QueuedCommand } from './appends.ts';

/** Largest size of the commands in one entry. */
const COMMAND_BYTES_MAX = 1024 * 1024;

/** Returns the other appends first, then the commands in their order, in as few entries as possible. */
export function joinCommands(queued: readonly (QueuedAppend | QueuedCommand)[]): QueuedAppend[] {
  const joined: QueuedAppend[] = [];
  const commands: QueuedCommand[] = [];
  for (const append of queued) {
    if (append.kind === 'command') commands.push(append);
    else joined.push(append);
  }
  for (let from = 0; from < commands.length;) {
    let to = from + 1;
    let bytes = commands[from]!.command.length;
    for (; to < commands.length && commands[to]!.isFreeing === commands[from]!.isFreeing; to += 1) {
      bytes += commands[to]!.command.length;
      if (bytes > COMMAND_BYTES_MAX) break;
    }
    joined.push(entryOf(commands.slice(from, to)));
    from = to;
  }
  return joined;
}

function entryOf(commands: readonly QueuedCommand[]): QueuedAppend {
  return {
    kind: 'control',
    payload: encodeControl({ kind: 'commands', commands: commands.map(({ command }) => command) }),
    isFreeing: commands[0]!.isFreeing,
    settle: (outcome) => {
      // The machine returns a result for each command, in their order.
      const results = outcome.kind === 'appended' ? (outcome.result as readonly unknown[]) : [];
      for (const [at, { settle }] of commands.entries()) {
        settle(outcome.kind === 'appended' ? { ...outcome, result: results[at] } : outcome);
      }
    },
  };
}
