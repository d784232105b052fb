/**
 * The types that a release exports, read from its source text. Regular expressions are enough for that, because the
 * text is formatted uniformly and never changes.
 */
import { posix } from 'node:path';
import type { Released } from '../../support/released.ts';

export interface ExportedType {
  readonly name: string;
  readonly typeParameters: number;
  /** The methods and fields that an interface declares itself. Empty for other types. */
  readonly members: readonly string[];
}

const REEXPORT = /^export (?:type )?(\*|\{[^}]*\}) from '(\.[^']+)';/gm;
const DECLARATION = /^export (interface|type) (\w+)(<(?:[^<>]|<[^<>]*>)*>)?(?:[^{]*\{\n([\s\S]*?)^\})?/gm;

export class ReleasedTypes {
  readonly #released: Released;
  readonly #byFile = new Map<string, readonly ExportedType[]>();

  constructor(released: Released) {
    this.#released = released;
  }

  exportedBy(path: string): readonly ExportedType[] {
    const types = this.#byFile.get(path) ?? this.#read(path);
    this.#byFile.set(path, types);
    return types;
  }

  #read(path: string): readonly ExportedType[] {
    const text = this.#released.file(path);
    const reexported = [...text.matchAll(REEXPORT)].flatMap(([, names, from]) => {
      const types = this.exportedBy(posix.join(posix.dirname(path), from!));
      if (names === '*') return types;
      return [...names!.matchAll(/(\w+)(?: as (\w+))?\s*[,}]/g)].flatMap(([, name, alias = name!]) =>
        types.filter((type) => type.name === name).map((type) => ({ ...type, name: alias })),
      );
    });
    const declared = text.split(/^(?=export )/m).flatMap((part) =>
      [...part.matchAll(DECLARATION)].map(([, kind, name, parameters, body = '']) => ({
        name: name!,
        typeParameters: parameters?.split(',').length ?? 0,
        members:
          kind === 'type' ? [] : [...body.matchAll(/^ {2}(?:readonly )?(\w+)\??[:(<]/gm)].map(([, member]) => member!),
      })),
    );
    return [...reexported, ...declared];
  }
}
