/** Finds a screen, a topic, a consumer group or a work queue by a part of its name. */

import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { closeDialog } from './dialog.tsx';
import { useOverview } from './overview.tsx';
import { useList } from './query.ts';
import { goTo } from './route.ts';
import type { Session } from './session.ts';
import { Alert } from './ui.tsx';

interface Target {
  readonly kind: string;
  readonly name: string;
  readonly path: readonly string[];
}

const SHOWN_MAX = 12;
const QUEUES_MS = 60_000;
const STEPS: Readonly<Record<string, number>> = { ArrowDown: 1, ArrowUp: -1 };

interface JumpProps extends Session {
  readonly screens: readonly { readonly title: string; readonly at: string }[];
}

export function Jump({ screens, ...now }: JumpProps): JSX.Element {
  const { client } = now;
  const [text, setText] = useState('');
  // The lists load separately, so that the failure of one does not hide the others.
  const topics = useList(['topics'], (signal) => client.admin.listTopics({ signal }));
  const groups = useList(['groups'], (signal) => client.admin.listGroups({ signal }));
  const overview = useOverview(now, 0, QUEUES_MS);
  const named: readonly Target[] = [
    ...(topics.value ?? []).map(({ name }) => ({ kind: 'topic', name, path: ['topics', name] })),
    ...(groups.value ?? []).map(({ group }) => ({ kind: 'group', name: group, path: ['groups', group] })),
    ...(overview.value?.queues ?? []).map(({ topic, queue }) => {
      return { kind: `queue of ${topic}`, name: queue, path: ['queues', topic, queue] };
    }),
  ];
  const wanted = text.trim().toLowerCase();
  const fixed = screens.map(({ title, at }): Target => ({ kind: 'screen', name: title, path: [at].filter(Boolean) }));
  const found = [...fixed, ...named].filter(({ name }) => name.toLowerCase().includes(wanted));
  // Names that start with the text come first.
  found.sort(
    (a, b) => Number(b.name.toLowerCase().startsWith(wanted)) - Number(a.name.toLowerCase().startsWith(wanted)),
  );
  const go = ({ path }: Target): void => {
    closeDialog();
    goTo(path);
  };
  const root = useRef<HTMLDivElement>(null);
  const moveFocus = (event: KeyboardEvent): void => {
    const step = STEPS[event.key];
    if (step === undefined) return;
    event.preventDefault();
    const controls = [...root.current!.querySelectorAll<HTMLElement>('input, button')];
    controls.at((controls.indexOf(event.target as HTMLElement) + step) % controls.length)?.focus();
  };
  return (
    <div ref={root}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          if (found[0] !== undefined) go(found[0]);
        }}
      >
        <label>
          Name contains
          <input
            onKeyDown={moveFocus}
            value={text}
            autocomplete="off"
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
        </label>
      </form>
      <Alert text={topics.problem ?? groups.problem ?? overview.problem} />
      <ul class="targets">
        {found.slice(0, SHOWN_MAX).map((target) => (
          <li key={`${target.kind} ${target.name}`}>
            <button type="button" onClick={() => go(target)} onKeyDown={moveFocus}>
              {target.name} <span class="quiet">{target.kind}</span>
            </button>
          </li>
        ))}
      </ul>
      {found.length > SHOWN_MAX && <p class="quiet">{found.length - SHOWN_MAX} more: type more of the name.</p>}
    </div>
  );
}
