/** Finds what belongs to the path of a request. */

interface TrieNode<T> {
  readonly fixed: Map<string, TrieNode<T>>;
  any?: TrieNode<T>;
  rest?: Leaf<T>;
  leaf?: Leaf<T>;
}

interface Leaf<T> {
  /** The names of the pattern's parameters. */
  readonly names: readonly string[];
  readonly value: T;
}

export interface Found<T> {
  readonly value: T;
  readonly params: Readonly<Record<string, string>>;
}

export class Router<T> {
  readonly #root: TrieNode<T> = { fixed: new Map() };

  /**
   * The value of a pattern.
   * @param pattern Such as `/v1/topics/:topic`; `*` at its end stands for any number of parts.
   */
  at(pattern: string, create: () => T): T {
    const parts = pattern.slice(1).split('/');
    const names = parts.filter((part) => /^[:*]/.test(part)).map((part) => part.replace(':', ''));
    let node = this.#root;
    for (const part of parts) {
      if (part === '*') {
        node.rest ??= { names, value: create() };
        return node.rest.value;
      }
      const next = (part.startsWith(':') ? node.any : node.fixed.get(part)) ?? { fixed: new Map() };
      if (part.startsWith(':')) node.any = next;
      else node.fixed.set(part, next);
      node = next;
    }
    node.leaf ??= { names, value: create() };
    return node.leaf.value;
  }

  /** @param parts The decoded segments of a path. */
  find(parts: readonly string[]): Found<T> | undefined {
    const values: string[] = [];
    const leaf = search(this.#root, parts, 0, values);
    if (leaf === undefined) return undefined;
    const params: Record<string, string> = {};
    for (const [at, name] of leaf.names.entries()) params[name] = values[at] as string;
    return { value: leaf.value, params };
  }
}

/** Prefers fixed segments. @param values Receives the values of the parameters. */
function search<T>(node: TrieNode<T>, parts: readonly string[], at: number, values: string[]): Leaf<T> | undefined {
  if (at === parts.length) return node.leaf;
  const part = parts[at] as string;
  const fixed = node.fixed.get(part);
  const found = fixed && search(fixed, parts, at + 1, values);
  if (found !== undefined) return found;
  if (node.any !== undefined) {
    values.push(part);
    const open = search(node.any, parts, at + 1, values);
    if (open !== undefined) return open;
    values.pop();
  }
  if (node.rest !== undefined) values.push(parts.slice(at).join('/'));
  return node.rest;
}
