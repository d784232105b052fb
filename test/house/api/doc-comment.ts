/** Parses a doc comment into the parts that the API reference shows. */

export interface DocComment {
  /** Paragraphs of the description. Those that are indented in the source are code, and keep their lines. */
  readonly paragraphs: readonly Paragraph[];
  /** `@returns`, `@throws` and other tags, in their order. */
  readonly tags: readonly { readonly name: string; readonly text: string }[];
}

export interface Paragraph {
  readonly isCode: boolean;
  readonly text: string;
}

const TAG = /(?:^|\s)@(returns|throws|param|deprecated)\b/;

const oneLine = (text: string): string => text.trim().replace(/\s+/g, ' ');

/** Joins wrapped lines, but keeps each item of a list on its own line. */
const unwrapped = (text: string): string =>
  text
    .split(/\n(?=- )/)
    .map(oneLine)
    .join('\n');

/** @param trivia The comments and white space before a declaration. Only a doc comment at their end is used. */
export function parseDocComment(trivia: string): DocComment {
  const last = [...trivia.matchAll(/\/\*\*([\s\S]*?)\*\/(\n\n)?/g)].at(-1);
  // A comment that is followed by an empty line describes the file.
  const body = last === undefined || last[2] !== undefined ? '' : last[1]!.replace(/^ *\* ?/gm, '');
  const [description, ...tagged] = body.split(TAG);
  const paragraphs = description!
    .split(/\n\n+/)
    .filter((text) => text.trim() !== '')
    .map((text) => {
      const isCode = text.startsWith('  ');
      return { isCode, text: isCode ? text.replace(/^ {2}/gm, '').trimEnd() : unwrapped(text) };
    });
  const tags = tagged.flatMap((name, at) => (at % 2 === 0 ? [{ name, text: oneLine(tagged[at + 1]!) }] : []));
  return { paragraphs, tags };
}

/** Separates the sentence "Default: 5." from the description of an option. */
export function splitDefault(text: string): { readonly description: string; readonly standard: string } {
  const found = /(?:^| )Default: (.*?)\.(?= |$)/.exec(text);
  return { description: found === null ? text : text.replace(found[0], '').trim(), standard: found?.[1] ?? '' };
}
