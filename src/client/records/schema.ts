/**
 * Checks of values by a schema of any library that has the Standard Schema interface (https://standardschema.dev), such
 * as Zod, Valibot and ArkType.
 */
import { LogError, shown } from '../../protocol/index.ts';

/** A validator that implements the Standard Schema interface. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    /** Exists only for type inference. */
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type SchemaResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

type Types<Schema extends StandardSchema> = NonNullable<Schema['~standard']['types']>;
export type SchemaInput<Schema extends StandardSchema> = Types<Schema>['input'];
export type SchemaOutput<Schema extends StandardSchema> = Types<Schema>['output'];

/** The number of issues that an error message lists. */
const SHOWN_ISSUES = 3;
const SHOWN_CHARS = 500;

/** The `cause` of the error for a value that fails validation. */
export class SchemaError extends Error {
  readonly issues: readonly SchemaIssue[];

  constructor(issues: readonly SchemaIssue[], what = 'the value does not fit its schema') {
    const texts = issues.slice(0, SHOWN_ISSUES).map(({ path = [], message }) => {
      const field = path.map((part) => String(typeof part === 'object' ? part.key : part)).join('.');
      return field === '' ? message : `${field}: ${message}`;
    });
    const more = issues.length > SHOWN_ISSUES ? ` and ${issues.length - SHOWN_ISSUES} more` : '';
    super(`${what}: ${texts.join('; ').slice(0, SHOWN_CHARS)}${more}`);
    this.name = 'SchemaError';
    this.issues = issues;
  }
}

/** @throws LogError INVALID for anything that is not a schema. */
export function checkSchema(schema: unknown): asserts schema is StandardSchema {
  // A schema can be a function.
  const standard = (schema as Partial<StandardSchema> | null | undefined)?.['~standard'];
  if (standard?.version === 1 && typeof standard.validate === 'function') return;
  const what = 'A schema has the Standard Schema interface, as those of Zod, Valibot and ArkType';
  throw new LogError('INVALID', `${what}; ${shown(schema)} has not.`);
}

/** The schema's output for a value. @throws SchemaError, or rejects with it if the schema is asynchronous. */
export function outputOf<Output>(schema: StandardSchema<unknown, Output>, value: unknown): Output | Promise<Output> {
  const result = schema['~standard'].validate(value);
  return isPromise(result) ? result.then(outputIn) : outputIn(result);
}

/** Also recognizes a promise of another realm. */
export function isPromise<T>(value: T | Promise<T>): value is Promise<T> {
  return typeof (value as Partial<Promise<T>> | null | undefined)?.then === 'function';
}

function outputIn<Output>(result: SchemaResult<Output>): Output {
  if (result.issues !== undefined) throw new SchemaError(result.issues);
  return result.value;
}
