/**
 * Reads the public API with the compiler: the exports of every entry point of package.json, and the types that their
 * signatures mention.
 */
import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import * as ts from 'typescript/ast';
import { API, type Project, SymbolFlags, type Symbol as TsSymbol } from 'typescript/sync';
import { ROOT } from '../sources.ts';
import { type DocComment, parseDocComment } from './doc-comment.ts';

/** A function, class, constant, type or method. */
export interface Item {
  readonly kind: 'function' | 'value' | 'type' | 'method';
  /** `Topic`, or `Topic.append` for a method. */
  readonly name: string;
  /** The entry points that export the item; empty for methods and for types that are only mentioned. */
  readonly entryPoints: readonly string[];
  /** One signature per overload. The code is empty if the fields say everything. */
  readonly signatures: Signature[];
  readonly fields: Field[];
  readonly methods: Item[];
}

export interface Signature {
  readonly code: string;
  readonly doc: DocComment;
  readonly mentions: readonly Item[];
}

/** A property or an option. `code` is its type. */
export interface Field extends Signature {
  readonly name: string;
  readonly isOptional: boolean;
}

/** Types from other folders are internals of the node, or configuration, which has its own page. */
const DOCUMENTED = /^src\/(index\.ts|client\/|protocol\/|testing\/)/;

/** Returns the exported items. The others are reachable through `mentions`. */
export function readPublicApi(): readonly Item[] {
  const api = new API({ cwd: ROOT });
  try {
    const config = join(ROOT, 'tsconfig.build.json');
    return new Reader(api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config)!).read();
  } finally {
    api.close();
  }
}

/** The source file of each entry point, followed by those of the variants for browsers. */
function entryPoints(): readonly (readonly [specifier: string, path: string])[] {
  type Target = { types?: string; browser?: Target };
  const { exports } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
    exports: Record<string, Target>;
  };
  const entries = Object.entries(exports);
  const targets = [...entries, ...entries.map(([subpath, { browser }]) => [subpath, browser] as const)];
  return targets.flatMap(([subpath, target]) => {
    const path = target?.types?.replace(/^\.\/dist\/types\/(.*)\.d\.ts$/, '$1.ts');
    return path === undefined ? [] : [[join('logdrive', subpath), join(ROOT, path)] as const];
  });
}

interface Export {
  /** The exported name, which may differ from the declared one. */
  readonly name: string;
  readonly entryPoints: readonly string[];
  /** A class that is exported with `export type` cannot be constructed. */
  readonly isTypeOnly: boolean;
}

class Reader {
  readonly #project: Project;
  readonly #items = new Map<TsSymbol, Item>();
  readonly #exported = new Map<TsSymbol, Export>();

  constructor(project: Project) {
    this.#project = project;
  }

  read(): readonly Item[] {
    const { program, checker } = this.#project;
    const seen = new Set<string>();
    for (const [specifier, path] of entryPoints()) {
      for (const alias of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(path)!)!)) {
        // The variant for browsers repeats the names of its entry point.
        if (seen.has(`${specifier} ${alias.name}`)) continue;
        seen.add(`${specifier} ${alias.name}`);
        const symbol = this.#resolved(alias);
        const entryPoints = [...(this.#exported.get(symbol)?.entryPoints ?? []), specifier];
        this.#exported.set(symbol, {
          name: alias.name,
          entryPoints,
          isTypeOnly: this.#declarationsOf(alias).some(isTypeExport),
        });
      }
    }
    return [...this.#exported.keys()].map((symbol) => this.#itemOf(symbol));
  }

  #resolved(symbol: TsSymbol): TsSymbol {
    return symbol.flags & SymbolFlags.Alias ? this.#project.checker.getAliasedSymbol(symbol) : symbol;
  }

  #declarationsOf(symbol: TsSymbol): ts.Node[] {
    return symbol.declarations.map((handle) => handle.resolve(this.#project)!);
  }

  #isDocumented(symbol: TsSymbol): boolean {
    const path = symbol.declarations[0]?.path;
    return path !== undefined && DOCUMENTED.test(relative(ROOT.toLowerCase(), path.toLowerCase()));
  }

  #itemOf(symbol: TsSymbol): Item {
    const known = this.#items.get(symbol);
    if (known !== undefined) return known;
    const { flags } = symbol;
    const { name = symbol.name, entryPoints = [], isTypeOnly = true } = this.#exported.get(symbol) ?? {};
    const kind =
      flags & SymbolFlags.Function ? 'function' : flags & SymbolFlags.Value && !isTypeOnly ? 'value' : 'type';
    const item: Item = { kind, name, entryPoints, signatures: [], fields: [], methods: [] };
    this.#items.set(symbol, item);
    const declarations = this.#declarationsOf(symbol);
    const node = declarations[0]!;
    if (ts.isInterfaceDeclaration(node) || ts.isClassDeclaration(node)) this.#readObject(item, symbol, node);
    else if (ts.isTypeAliasDeclaration(node) && this.#hasFields(symbol, node)) this.#readObject(item, symbol, node);
    else if (ts.isTypeAliasDeclaration(node) && /\btypeof\b/.test(node.type.getText()))
      item.signatures.push(this.#expanded(symbol, node));
    else item.signatures.push(...withoutImplementation(declarations).map((each) => this.#signatureOf(each)));
    return item;
  }

  /** An alias that is derived from a private constant is shown with its values. */
  #expanded(symbol: TsSymbol, node: ts.Node): Signature {
    const { checker } = this.#project;
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    const values = (type.isUnionType() ? type.getTypes() : [type]).map((each) => checker.typeToString(each));
    return { code: `type ${symbol.name} = ${values.join(' | ').replaceAll('"', "'")}`, doc: docOf(node), mentions: [] };
  }

  /** Aliases of object types are easier to read as tables. All others, and those with methods, are shown as code. */
  #hasFields(symbol: TsSymbol, node: ts.TypeAliasDeclaration): boolean {
    const { checker } = this.#project;
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    if (node.typeParameters !== undefined || !(type.isObjectType() || type.isIntersectionType())) return false;
    const properties = checker.getPropertiesOfType(type);
    return properties.length > 0 && !properties.some(({ flags }) => flags & SymbolFlags.Method);
  }

  #readObject(
    item: Item,
    symbol: TsSymbol,
    node: ts.InterfaceDeclaration | ts.ClassDeclaration | ts.TypeAliasDeclaration,
  ): void {
    const { checker } = this.#project;
    const propertiesOf = (owner: TsSymbol) => checker.getPropertiesOfType(checker.getDeclaredTypeOfSymbol(owner));
    const heritage = ts.isTypeAliasDeclaration(node)
      ? []
      : (node.heritageClauses ?? []).flatMap(({ types }) => [...types]);
    // Exported and built-in base types are named. The members of all others are listed with the item's own.
    const bases = heritage
      .map((base) => {
        const name = ts.isExpressionWithTypeArguments(base) ? base.expression : base.typeName;
        return { base, symbol: this.#resolved(checker.getSymbolAtLocation(name)!) };
      })
      .filter(
        ({ symbol }) =>
          this.#exported.has(symbol) || !(this.#isDocumented(symbol) || symbol.flags & SymbolFlags.TypeAlias),
      );
    const parameters = node.typeParameters?.map((parameter) => parameter.getText()).join(', ');
    const suffix = `${parameters ? `<${parameters}>` : ''}${bases.map(({ base }, at) => `${at ? ',' : ' extends'} ${base.getText()}`).join('')}`;
    const keyword = ts.isClassDeclaration(node) ? 'class' : 'interface';
    item.signatures.push({
      code: suffix === '' ? '' : `${keyword} ${item.name}${suffix}`,
      doc: docOf(node),
      mentions: bases.flatMap(({ base }) => this.#mentionsOf(base)),
    });
    if (ts.isClassDeclaration(node) && item.kind === 'value') {
      for (const member of node.members) {
        if (ts.isConstructorDeclaration(member)) item.signatures.push(this.#signatureOf(member));
        else if (ts.isMethodDeclaration(member) && member.getText().startsWith('static '))
          this.#addMethod(item, member.name.getText(), [member]);
      }
    }
    const inherited = new Set(bases.flatMap(({ symbol }) => propertiesOf(symbol).map(({ name }) => name)));
    for (const property of propertiesOf(symbol)) {
      const declarations = this.#declarationsOf(property);
      const [first] = declarations;
      if (
        first !== undefined &&
        first.parent !== node &&
        (inherited.has(property.name) || !this.#isDocumented(property))
      )
        continue;
      if (property.name.startsWith('__') || property.name.includes('#')) continue;
      if (property.flags & SymbolFlags.Method) this.#addMethod(item, property.name, declarations);
      else
        item.fields.push(
          ...this.#fieldsOf(property.name, Boolean(property.flags & SymbolFlags.Optional), property, first),
        );
    }
  }

  #addMethod(owner: Item, name: string, declarations: readonly ts.Node[]): void {
    const signatures = withoutImplementation(declarations).map((each) => this.#signatureOf(each));
    owner.methods.push({
      kind: 'method',
      name: `${owner.name}.${name}`,
      entryPoints: [],
      signatures,
      fields: [],
      methods: [],
    });
  }

  /** A property whose type is an object literal of several lines is followed by the properties of that literal. */
  #fieldsOf(name: string, isOptional: boolean, symbol: TsSymbol, node: ts.Node | undefined): Field[] {
    const { checker } = this.#project;
    const doc = node === undefined ? parseDocComment('') : docOf(node);
    const type = (node as { type?: ts.Node } | undefined)?.type;
    if (type === undefined) {
      const code = checker.typeToString(checker.getTypeOfSymbol(symbol)!).replaceAll('"', "'");
      return [{ name, isOptional, code, doc, mentions: [] }];
    }
    const literal = descendants(type).find((each) => ts.isTypeLiteralNode(each) && each.getText().includes('\n'));
    if (literal === undefined)
      return [{ name, isOptional, code: type.getText(), doc, mentions: this.#mentionsOf(type) }];
    const code = type.getText().replace(literal.getText(), 'object');
    const prefix = code.includes('object[]') ? `${name}[]` : name;
    const nested = checker.getPropertiesOfType(checker.getTypeAtLocation(literal)!).flatMap((property) => {
      const isOptional = Boolean(property.flags & SymbolFlags.Optional);
      return this.#fieldsOf(`${prefix}.${property.name}`, isOptional, property, this.#declarationsOf(property)[0]);
    });
    return [{ name, isOptional, code, doc, mentions: this.#mentionsOf(type, literal) }, ...nested];
  }

  /** The declaration as written, without its body or value. */
  #signatureOf(node: ts.Node): Signature {
    const isVariable = ts.isVariableDeclaration(node);
    const body = isVariable ? node.initializer : (node as { body?: ts.Node }).body;
    const text = node.getSourceFile().text.slice(node.getStart(), body?.getStart() ?? node.end);
    const indent = /[ ]*$/.exec(node.getSourceFile().text.slice(node.pos, node.getStart()))![0];
    const code = text
      .replace(/^(export )?(async )?/, isVariable ? 'const ' : '')
      .replace(/[\s;=]+$/, '')
      .replaceAll(`\n${indent}`, '\n');
    return { code, doc: docOf(isVariable ? node.parent.parent : node), mentions: this.#mentionsOf(node, body) };
  }

  #mentionsOf(node: ts.Node, except?: ts.Node): Item[] {
    const names = descendants(node, except).flatMap((each): ts.Node[] => {
      if (ts.isTypeReferenceNode(each)) return [each.typeName];
      return ts.isExpressionWithTypeArguments(each) ? [each.expression] : [];
    });
    const symbols = names.map((name) => this.#resolved(this.#project.checker.getSymbolAtLocation(name)!));
    const types = symbols.filter((symbol) => this.#exported.has(symbol) || this.#isWorthShowing(symbol));
    return [...new Set(types)].map((symbol) => this.#itemOf(symbol));
  }

  /** An unexported type is shown unless it is a type parameter, or is computed from other types. */
  #isWorthShowing(symbol: TsSymbol): boolean {
    if (symbol.flags & SymbolFlags.TypeParameter || !this.#isDocumented(symbol)) return false;
    const node = this.#declarationsOf(symbol)[0]!;
    if (!ts.isTypeAliasDeclaration(node)) return true;
    return node.typeParameters === undefined && !/\b(keyof|typeof)\b/.test(node.type.getText());
  }
}

function isTypeExport(node: ts.Node): boolean {
  return ts.isExportSpecifier(node) && (node.isTypeOnly || node.parent.parent.getText().startsWith('export type'));
}

function docOf(node: ts.Node): DocComment {
  return parseDocComment(node.getSourceFile().text.slice(node.pos, node.getStart()));
}

/** Of an overloaded function, only the overloads can be called. */
function withoutImplementation(declarations: readonly ts.Node[]): readonly ts.Node[] {
  return declarations.length === 1 ? declarations : declarations.filter((node) => !('body' in node && node.body));
}

function descendants(node: ts.Node, except?: ts.Node): ts.Node[] {
  if (node === except) return [];
  const found = [node];
  node.forEachChild((child) => void found.push(...descendants(child, except)));
  return found;
}
