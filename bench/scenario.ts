/**
 * Declaration of a scenario: name, description, options, and the function that measures. Scenarios print messages and
 * register cleanups through their context.
 */
import type { BenchNode } from './bench-node.ts';
import type { Cleanup } from './cleanup.ts';
import type { Machine } from './machine.ts';
import type { Measurement } from './result.ts';

export interface OptionSpec {
  readonly default: number;
  readonly least: number;
  /** Unit and meaning. */
  readonly description: string;
}

export type OptionSpecs = Readonly<Record<string, OptionSpec>>;

/** An option with a text value. It is not stored in the result. */
export interface TextSpec {
  readonly default: string;
  readonly description: string;
  /** @throws if the value is not valid. */
  check?(text: string): void;
}

export type OptionValues<S extends OptionSpecs> = { readonly [K in keyof S]: number };

export interface BenchContext {
  /** An empty directory on the disk to measure. It is removed afterwards. */
  readonly dir: string;
  readonly machine: Machine;
  readonly cleanup: Cleanup;
  /** Collects the nodes that the scenario starts, so that the result can state their memory. */
  readonly nodes: BenchNode[];
  /** Directory for the CPU profiles of nodes. */
  readonly profileDir: string | undefined;
  /** Prints a progress message. */
  log(line: string): void;
}

export interface Scenario<S extends OptionSpecs = OptionSpecs> {
  readonly name: string;
  readonly description: string;
  readonly options: S;
  readonly texts?: Readonly<Record<string, TextSpec>>;
  run(context: BenchContext, options: OptionValues<S>, texts: Readonly<Record<string, string>>): Promise<Measurement>;
}

/** Connects the types of the declared options with the parameter of `run`. */
export function defineScenario<const S extends OptionSpecs>(scenario: Scenario<S>): Scenario {
  return scenario as unknown as Scenario;
}

/** Repeat 0 is not counted, because the code is not optimized yet. */
export function nameOfRepeat(repeat: number): string {
  return repeat === 0 ? 'warm-up' : `repeat ${repeat}`;
}

/** @throws RangeError with the name of the option. */
export function optionValues(
  specs: OptionSpecs,
  given: Readonly<Record<string, string | undefined>>,
): Record<string, number> {
  const values: Record<string, number> = {};
  for (const [name, { default: standard, least }] of Object.entries(specs)) {
    const text = given[name];
    const value = text === undefined ? standard : Number(text);
    if (text?.trim() === '' || !Number.isFinite(value) || value < least) {
      throw new RangeError(`--${name} must be a number of at least ${least}, not ${text}`);
    }
    values[name] = value;
  }
  return values;
}
