/** Converts the types of shapes.ts to JSON Schema, with the compiler. */
import { join } from 'node:path';
import { API, type Checker, SymbolFlags, type Type, TypeFlags, type TypeReference } from 'typescript/sync';
import { ROOT } from '../sources.ts';
import type { Requests, Responses, Results } from './shapes.ts';

export type Schema = Readonly<Record<string, unknown>>;

export interface Schemas {
  readonly results: Readonly<Record<keyof Results, Schema>>;
  readonly responses: Readonly<Record<keyof Responses, Schema>>;
  readonly requests: Readonly<Record<keyof Requests, Schema>>;
  /** The named schemas to which the others refer. */
  readonly components: Readonly<Record<string, Schema>>;
}

/** The table of shapes.ts that a type comes from. */
type Table = 'Results' | 'Responses' | 'Requests';

export const INTEGER: Schema = { type: 'integer', format: 'int64' };

/** TypeScript has one type for all numbers. These properties are measurements, and all others are integers. */
const FRACTIONAL = [
  /\.(oldestSeconds|donePerSecond|stalledMs|ratePerSecond|ratePerKey)$/,
  /^TopicOverview\.\w+PerSecond$/,
  /^NodeOverview\.(roundTripMs|series)/,
  /^BalancePlan\.seconds$/,
];

/** Later versions may add values to these properties, and generated clients refuse unknown members of an enum. */
const OPEN_CHOICES: ReadonlySet<string> = new Set(['blockedBy', 'errorCode']);

export function readSchemas(): Schemas {
  const api = new API({ cwd: ROOT });
  try {
    const config = join(ROOT, 'test/house/openapi/tsconfig.json');
    const { program, checker } = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config)!;
    const file = checker.getSymbolAtLocation(program.getSourceFile(join(ROOT, 'test/house/openapi/shapes.ts'))!)!;
    const converter = new Converter(checker);
    const read = <Key extends string>(name: Table): Record<Key, Schema> => {
      const table = checker.getDeclaredTypeOfSymbol(checker.getMemberInModuleExports(file, name)!);
      const rows = checker
        .getPropertiesOfType(table)
        .map((row) => [row.name, converter.convert(checker.getTypeOfSymbol(row)!, row.name, name)]);
      return Object.fromEntries(rows);
    };
    // The results come first, so that a type which requests share with them allows null.
    return {
      results: read('Results'),
      responses: read('Responses'),
      requests: read('Requests'),
      components: converter.components,
    };
  } finally {
    api.close();
  }
}

const isAny = (schema: Schema): boolean => Object.keys(schema).length === 0;

export function nullable(schema: Schema): Schema {
  if (isAny(schema)) return schema;
  if ('type' in schema && !('enum' in schema)) return { ...schema, type: [schema.type, 'null'] };
  return { oneOf: [...((schema.oneOf as Schema[] | undefined) ?? [schema]), { type: 'null' }] };
}

/**
 * The schema of an optional request field, in a form that Java clients omit when it is unset. They would send `[]` for
 * a list that is not nullable, and null for the empty schema.
 */
export function optional(schema: Schema): Schema {
  if (isAny(schema)) return { allOf: [schema] };
  return schema.type === 'array' ? nullable(schema) : schema;
}

interface ObjectSchema extends Schema {
  readonly required?: readonly string[];
  readonly properties: Readonly<Record<string, Schema>>;
}

/** Merges the variants of a tagged union. Go clients ignore the tag, and fail when several open objects match. */
function merged(variants: readonly ObjectSchema[]): Schema {
  const properties: Record<string, Schema> = {};
  for (const [name, schema] of variants.flatMap((variant) => Object.entries(variant.properties))) {
    const earlier = properties[name];
    if (earlier?.enum !== undefined) properties[name] = { ...earlier, enum: [earlier.enum, schema.enum].flat().sort() };
    else if (earlier === undefined || Array.isArray(schema.type)) properties[name] = schema;
  }
  const required = Object.keys(properties).filter((name) => variants.every((one) => one.required?.includes(name)));
  return { ...variants[0], required, properties };
}

class Converter {
  readonly #checker: Checker;
  readonly #types = new Map<string, number>();
  readonly #components = new Map<string, Schema>();

  constructor(checker: Checker) {
    this.#checker = checker;
  }

  get components(): Schemas['components'] {
    return Object.fromEntries([...this.#components].sort(([a], [b]) => (a < b ? -1 : 1)));
  }

  /** @param path The nearest named type, and the properties that lead from it to this type. */
  convert(type: Type, path: string, table: Table): Schema {
    if (type.flags & TypeFlags.Unknown) return {};
    const all = type.isUnionType() ? type.getTypes() : [type];
    const members = all.filter(({ flags }) => !(flags & (TypeFlags.Null | TypeFlags.Undefined)));
    const schema = this.#union(members, path, table);
    const isNullable =
      table === 'Results' ? members.length < all.length : all.some(({ flags }) => flags & TypeFlags.Null);
    return isNullable ? nullable(schema) : schema;
  }

  #union(members: readonly Type[], path: string, table: Table): Schema {
    if (members.every(({ flags }) => flags & TypeFlags.BooleanLike)) return { type: 'boolean' };
    const literals = members.flatMap((member) => (member.isStringLiteralType() ? [member.value] : []));
    if (literals.length === members.length) return { type: 'string', enum: literals.sort() };
    const oneOf = members.map((member) => this.#single(member, path, table));
    if (oneOf.length === 1) return oneOf[0]!;
    if (oneOf.every((one): one is ObjectSchema => 'properties' in one)) return merged(oneOf);
    // Generated clients cannot decode unions: Go matches `{}` to no alternative, and Java reads `false` as text too.
    return table === 'Requests' ? { oneOf } : {};
  }

  #single(type: Type, path: string, table: Table): Schema {
    const checker = this.#checker;
    if (type.flags & TypeFlags.String) return { type: 'string' };
    if (type.flags & TypeFlags.Number)
      return FRACTIONAL.some((one) => one.test(path)) ? { type: 'number', format: 'double' } : INTEGER;
    if (type.isBooleanLiteralType()) return { type: 'boolean', enum: [checker.typeToString(type) === 'true'] };
    if (type.flags & TypeFlags.NonPrimitive) return { type: 'object', additionalProperties: true };
    if (checker.isArrayType(type)) {
      const [item] = checker.getTypeArguments(type as TypeReference);
      return { type: 'array', items: this.convert(item!, path, table) };
    }
    if (!(type.flags & (TypeFlags.Object | TypeFlags.Intersection))) {
      throw new Error(`${path} has the type ${checker.typeToString(type)}, for which there is no schema`);
    }
    const symbol = type.getSymbol();
    if (symbol === undefined || !(symbol.flags & SymbolFlags.Interface)) return this.#object(type, path, table);
    const { name } = symbol;
    if (!this.#types.has(name)) {
      this.#types.set(name, type.id);
      this.#components.set(name, this.#object(type, name, table));
    }
    if (this.#types.get(name) !== type.id) throw new Error(`two types have the name ${name}`);
    return { $ref: `#/components/schemas/${name}` };
  }

  #object(type: Type, path: string, table: Table): Schema {
    const checker = this.#checker;
    const [index] = checker.getIndexInfosOfType(type);
    if (index !== undefined)
      return { type: 'object', additionalProperties: this.convert(index.valueType, path, table) };
    const properties: Record<string, Schema> = {};
    const required: string[] = [];
    for (const property of checker.getPropertiesOfType(type)) {
      const { name, flags } = property;
      const own = checker.getTypeOfSymbol(property)!;
      const converted = OPEN_CHOICES.has(name)
        ? { type: ['string', 'null'] }
        : this.convert(own, `${path}.${name}`, table);
      const schema = table === 'Requests' && flags & SymbolFlags.Optional ? optional(converted) : converted;
      const description = checker.getDocumentationCommentOfSymbol(property).replace(/\s+/g, ' ').trim();
      properties[name] = description === '' ? schema : { ...schema, description };
      // An undefined property is dropped when the result comes from another node.
      const mayBeUndefined = own.isUnionType() && own.getTypes().some((member) => member.flags & TypeFlags.Undefined);
      if (!(flags & SymbolFlags.Optional) && !mayBeUndefined) required.push(name);
    }
    // Objects are open by default, but Go and Java clients refuse unknown fields unless the schema says so.
    const open = table !== 'Requests' && { additionalProperties: true };
    return { type: 'object', ...(required.length > 0 && { required }), properties, ...open };
  }
}
