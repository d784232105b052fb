/** The producer's check of json(schema). Readers validate the JSON of a value, so that must fit the schema too. */
import { losslessJson, parseExact } from '../../protocol/index.ts';
import { isPromise, outputOf, SchemaError, type StandardSchema } from './schema.ts';

const JSON_MISFIT =
  'readers would reject the value, because JSON has no type such as Date, and an integer is read as a number ' +
  'below 2^53, and as a bigint from there on. Make the schema accept the JSON form, for example with ' +
  'z.coerce.date() or z.coerce.bigint(). Its JSON does not fit the schema';

/** @throws SchemaError, or rejects with it if the schema is asynchronous. */
export function checkWithJson(schema: StandardSchema, value: unknown): unknown {
  if (survivesJson(value)) return outputOf(schema, value);
  // The copy is made first, because the caller may change the value once this function has returned.
  const copy = parseExact(losslessJson(value));
  const checkCopy = (): unknown => {
    const result = schema['~standard'].validate(copy);
    return isPromise(result) ? result.then(expectNoIssues) : expectNoIssues(result);
  };
  const output = outputOf(schema, value);
  return isPromise(output) ? (output as Promise<unknown>).then(checkCopy) : checkCopy();
}

function expectNoIssues({ issues }: { readonly issues?: SchemaError['issues'] | undefined }): void {
  if (issues !== undefined) throw new SchemaError(issues, JSON_MISFIT);
}

/** Whether readers certainly get an equal value, as for most values: then one validation is enough. */
function survivesJson(value: unknown): boolean {
  if (typeof value === 'number') return Math.abs(value) <= Number.MAX_SAFE_INTEGER && !Object.is(value, -0);
  if (typeof value !== 'object' || value === null)
    return value === null || ['string', 'boolean'].includes(typeof value);
  if ('toJSON' in value) return false;
  const isArray = Array.isArray(value);
  if (Object.getPrototypeOf(value) !== (isArray ? Array.prototype : Object.prototype)) return false;
  const fields = Object.values(value);
  // JSON fills the holes of an array, and drops symbols and fields that are not enumerable.
  return fields.length === (isArray ? value : Reflect.ownKeys(value)).length && fields.every(survivesJson);
}
