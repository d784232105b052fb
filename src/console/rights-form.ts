/** Permissions as text, and as the fields of a form. */
import type { Rights } from '../client/browser.ts';
import type { Entered, Field } from './action.tsx';

const LISTS = {
  append: 'topics or streams to append to',
  read: 'topics or streams to read',
  work: 'topics whose jobs it processes',
  jobs: 'topics whose jobs it awaits, answers and cancels',
  manage: 'topics to create, change and delete',
  names: 'groups, locks, outboxes and schedules',
} as const;
const SWITCHES = { monitor: 'metrics, nodes and lag, but no records', admin: 'everything' } as const;

const LIST_NAMES = Object.keys(LISTS) as readonly (keyof typeof LISTS)[];
const SWITCH_NAMES = Object.keys(SWITCHES) as readonly (keyof typeof SWITCHES)[];

export const PATTERN_HELP =
  'Separate names with commas. A trailing * matches any suffix. Write \\, for a comma in a name.';

export function rightsText(rights: Rights): string {
  if (rights.admin === true) return 'all permissions';
  const named = LIST_NAMES.flatMap((right) => (rights[right]?.length ? `${right} ${listText(rights[right])}` : []));
  return [...named, ...(rights.monitor === true ? ['monitor'] : [])].join('; ') || 'no permissions';
}

export function rightsFields(rights: Rights): readonly Field[] {
  return [
    ...LIST_NAMES.map((name) => ({ name, label: `${name}: ${LISTS[name]}`, value: listText(rights[name]) })),
    ...SWITCH_NAMES.map((name): Field => {
      return { name, label: `${name}: ${SWITCHES[name]}`, type: 'checkbox', value: rights[name] ? 'on' : undefined };
    }),
  ];
}

/** The permissions that the user has edited in the form of `shown`. The others may have changed elsewhere. */
export function editedRights(shown: Rights, entered: Entered): Rights {
  const lists = LIST_NAMES.filter((name) => entered[name] !== listText(shown[name]).trim());
  const switches = SWITCH_NAMES.filter((name) => (entered[name] === 'on') !== (shown[name] === true));
  return Object.fromEntries([
    ...lists.map((name) => [name, patternsIn(entered[name] ?? '')]),
    ...switches.map((name) => [name, entered[name] === 'on']),
  ]);
}

function listText(patterns: readonly string[] = []): string {
  return patterns.map((pattern) => pattern.replace(/[\\,]/g, '\\$&')).join(', ');
}

function patternsIn(text: string): readonly string[] {
  const items = text.match(/(\\.|[^,])+/gs) ?? [];
  return items.map((item) => item.trim().replace(/\\(.)/gs, '$1')).filter((pattern) => pattern !== '');
}
