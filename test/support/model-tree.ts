/**
 * The directories of a model disk: the current ones, the flushed ones and the changes since then, and the possible
 * trees after a crash, with the files in them (model-inode.ts). `Choose` decides what survives: random draws, or every
 * possible sequence of choices.
 */

import { Prng } from '../../src/tools/crash-lab/prng.ts';
import type { Choose, Inode } from './model-inode.ts';

/** Returns a generator of numbers in [0, 1) that depend only on the seed. */
export function seededRandom(seed: number): () => number {
  const random = new Prng(seed);
  return () => random.next();
}

/** Runs `work` once with every possible sequence of choices. */
export function* everyChoice<T>(work: (choose: Choose) => T): Generator<T> {
  const path: { at: number; readonly count: number }[] = [];
  for (;;) {
    let depth = 0;
    yield work((count) => {
      if (depth === path.length) path.push({ at: 0, count });
      return path[depth++]!.at;
    });
    while (path.length > 0 && path.at(-1)!.at === path.at(-1)!.count - 1) path.pop();
    if (path.length === 0) return;
    path.at(-1)!.at++;
  }
}

export class Directory {
  entries: Map<string, Inode | Directory> = new Map();
  durable: Map<string, Inode | Directory> = new Map();
  /** Atomic changes: names and their new files. */
  unflushed: (readonly [string, Inode | Directory | undefined])[][] = [];

  change(...changes: (readonly [string, Inode | Directory | undefined])[]): void {
    apply(this.entries, changes);
    this.unflushed.push(changes);
  }

  /** Removes a name from every state that a crash can leave. */
  lose(name: string): void {
    this.entries.delete(name);
    this.durable.delete(name);
    this.unflushed = this.unflushed.map((changes) => changes.filter(([other]) => other !== name));
  }

  flushedCopy(): Directory {
    const copy = new Directory();
    for (const [name, node] of this.durable) copy.entries.set(name, node.flushedCopy());
    copy.flush();
    return copy;
  }

  flush(): void {
    this.durable = new Map(this.entries);
    this.unflushed = [];
  }

  /** The current tree. A file with several names, or with an old name that may return, stays one file. */
  copy(copies: Map<Inode | Directory, Inode | Directory> = new Map()): Directory {
    const made = new Directory();
    copies.set(this, made);
    const copyOf = (node: Inode | Directory): Inode | Directory => {
      const known = copies.get(node);
      if (known !== undefined) return known;
      const copy = node instanceof Directory ? node.copy(copies) : node.copy();
      copies.set(node, copy);
      return copy;
    };
    for (const [name, node] of this.entries) made.entries.set(name, copyOf(node));
    for (const [name, node] of this.durable) made.durable.set(name, copyOf(node));
    made.unflushed = this.unflushed.map((changes) =>
      changes.map(([name, node]) => [name, node === undefined ? undefined : copyOf(node)] as const),
    );
    return made;
  }

  survivor(choose: Choose, copies: Map<Inode, Inode> = new Map()): Directory {
    const names = new Map(this.durable);
    for (const changes of this.unflushed) if (choose(2) === 0) apply(names, changes);
    const after = new Directory();
    for (const [name, node] of names) {
      if (node instanceof Directory) {
        after.entries.set(name, node.survivor(choose, copies));
        continue;
      }
      // A file with two names stays one file.
      const copy = copies.get(node) ?? node.survivor(choose);
      copies.set(node, copy);
      after.entries.set(name, copy);
    }
    after.flush();
    return after;
  }
}

function apply(
  entries: Map<string, Inode | Directory>,
  changes: readonly (readonly [string, Inode | Directory | undefined])[],
): void {
  for (const [name, node] of changes) {
    if (node === undefined) entries.delete(name);
    else entries.set(name, node);
  }
}

/** A key that is equal only for equal trees: names, sizes and contents. */
export function describeTree(directory: Directory): string {
  const parts: string[] = [];
  for (const [name, node] of [...directory.entries].sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (node instanceof Directory) {
      parts.push(`${name}/(${describeTree(node)})`);
      continue;
    }
    parts.push(`${name}=${node.description}`);
  }
  return parts.join();
}

export function randomChoice(seed: number): Choose {
  const random = seededRandom(seed);
  return (count) => Math.floor(random() * count);
}
