/** Assigns every public item to one section of the API reference, and gives it a heading. */
import type { Item } from './public-api.ts';
import type { Section } from './sections.ts';

export interface Entry {
  readonly item: Item;
  readonly heading: string;
  readonly anchor: string;
}

export interface Chapter {
  readonly section: Section;
  /** The file name of the chapter's page. */
  readonly page: string;
  readonly entries: readonly Entry[];
}

/** The anchor that GitHub gives a heading. */
function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\w -]/g, '')
    .replaceAll(' ', '-');
}

/**
 * Exports that no section reaches are added to the last one.
 * @throws Error if a section lists a name that does not exist.
 */
export function outlineOf(exported: readonly Item[], sections: readonly Section[]): readonly Chapter[] {
  const byName = new Map(exported.flatMap((item) => [item, ...item.methods]).map((item) => [item.name, item]));
  const lists = sections.map(({ title, items }) =>
    items.split(' ').map((name) => {
      const item = byName.get(name);
      if (item === undefined) throw new Error(`The section "${title}" lists ${name}, which is not public.`);
      return item;
    }),
  );
  const listed = new Set(lists.flat());
  lists.at(-1)!.push(...exported);
  const placed = new Set<Item>();
  const anchors = new Set(sections.map(({ title }) => anchorOf(title)));
  const place = (item: Item): Entry[] => {
    if (placed.has(item)) return [];
    placed.add(item);
    const heading = headingsOf(item).find((each) => !anchors.has(anchorOf(each)));
    if (heading === undefined) throw new Error(`Two public items are named ${item.name}.`);
    const anchor = anchorOf(heading);
    anchors.add(anchor);
    const mentions = [...item.signatures, ...item.fields].flatMap(({ mentions }) => mentions);
    // Plain data comes first, so that the options of a method directly follow it.
    const ordered = mentions.toSorted((a, b) => Math.sign(a.methods.length) - Math.sign(b.methods.length));
    return [
      { item, heading, anchor },
      ...[...ordered, ...item.methods].filter((next) => !listed.has(next)).flatMap(place),
    ];
  };
  return sections.map((section, at) => ({
    section,
    page: `${anchorOf(section.title)}.md`,
    entries: lists[at]!.flatMap(place),
  }));
}

/** The heading of an item, and an alternative for the case that its anchor is taken. */
function headingsOf({ kind, name, entryPoints, signatures }: Item): readonly string[] {
  if (kind === 'function') return [`${name}()`, `${name}() function`];
  if (kind !== 'method') return [name, `${name} (${entryPoints.at(-1) ?? 'not exported'})`];
  const call = signatures[0]!.code.startsWith('static ') ? name : name[0]!.toLowerCase() + name.slice(1);
  return [`${call}()`, `${call}() method`];
}
