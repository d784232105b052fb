/**
 * The fencing tokens of a state machine. A token is the index of the entry that grants it, plus a shift. The shift is 0
 * until a command carries a *floor*: the tokens then continue at that floor. Leaders add the floor to their commands
 * after a restore, a promotion or an accepted loss (broker/copies/token-floor.ts).
 *
 * Invariant: a later entry has a higher token, which is at least every floor that was applied before.
 */
import assert from 'node:assert';
import { type Layout, struct, u53 } from './layout.ts';

export interface Tokens {
  /** The highest floor that was applied, or 0. */
  readonly floor: number;
  readonly shift: number;
}

export const FIRST_TOKENS: Tokens = { floor: 0, shift: 0 };

export const TOKENS: Layout<Tokens> = struct<Tokens>({ floor: u53, shift: u53 });

export type WithFloor<Command> = Command & { readonly tokenFloor?: number };

/** Precedes the floor, which precedes the command. No command has this tag. */
const FLOOR_TAG = 255;

export function tokenAt({ shift }: Tokens, index: number): number {
  return index + shift;
}

/** The tokens of a machine from the entry at `index` on, whose command may carry a floor. */
export function tokensFrom(tokens: Tokens, index: number, floor = 0): Tokens {
  if (floor <= tokens.floor) return tokens;
  const raised = { floor, shift: Math.max(tokens.shift, floor - index) };
  assert(tokenAt(raised, index) >= Math.max(floor, tokenAt(tokens, index)), 'a fencing token never decreases');
  return raised;
}

/** Adds the floor to a command, unless the machine has applied it. */
export function withFloor<Command extends object>(command: Command, tokens: Tokens, floor: number): WithFloor<Command> {
  return floor > tokens.floor ? { ...command, tokenFloor: floor } : command;
}

/** Extends the layout of a machine's commands by the floor. A command without a floor keeps its bytes. */
export function floored<Command extends object>(layout: Layout<Command>): Layout<WithFloor<Command>> {
  return {
    write(writer, command) {
      if (command.tokenFloor !== undefined) {
        writer.u8(FLOOR_TAG);
        writer.u53(command.tokenFloor);
      }
      layout.write(writer, command);
    },
    read(reader) {
      if (!reader.skips(FLOOR_TAG)) return layout.read(reader);
      const tokenFloor = reader.u53();
      return { ...layout.read(reader), tokenFloor };
    },
  };
}
