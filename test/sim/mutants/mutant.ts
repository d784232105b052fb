/**
 * A mutant is production code with one mistake put in on purpose, of a kind that real systems shipped. The mistake is
 * no branch in the code but a replaced piece of text. It is replaced while the bundler reads the file, so the checkout
 * never changes. Each text must occur exactly once in its file, which a test checks. Comment lines do not count.
 */
export interface Edit {
  /** From the root of the repository. */
  readonly file: string;
  /** Occurs exactly once in the file. */
  readonly from: string;
  readonly to: string;
}

export interface Mutant {
  readonly id: string;
  /** What the changed code does wrong. */
  readonly mistake: string;
  readonly edits: readonly Edit[];
  /** Only runs with two clusters can find it, and only those that have these kinds are tried. */
  readonly regions?: readonly string[];
  /** Likewise for runs that damage groups of one and two replicas. */
  readonly losses?: readonly string[];
  /** Only seeds with these kinds are tried, without the clients of other features, as by `npm run sim -- --alone`. */
  readonly alone?: readonly string[];
}

/** The text with every edit for `file` made, and without comment lines. @throws Error when an edit does not fit. */
export function patch(text: string, file: string, mutant: Mutant | undefined): string {
  let patched = withoutCommentLines(text);
  for (const edit of mutant?.edits ?? []) {
    if (edit.file !== file) continue;
    const parts = patched.split(edit.from);
    if (parts.length !== 2)
      throw new Error(
        `mutant ${mutant?.id}: the text to replace occurs ${parts.length - 1} times in ${file}, not once`,
      );
    patched = parts.join(edit.to);
  }
  return patched;
}

export function withoutCommentLines(text: string): string {
  return text.replace(/^ *\/\/.*\n/gm, '');
}
