/** Keyboard shortcuts. Each one duplicates a visible control. */
import { useLayoutEffect } from 'preact/hooks';

export interface Key {
  readonly key: string;
  readonly what: string;
  readonly run: () => void;
}

/** The active shortcuts. They are not a signal: every render changes them, so a subscriber would render forever. */
let keys: readonly Key[] = [];

export function keysNow(): readonly Key[] {
  return keys;
}

/** Registers shortcuts while the component is mounted. A layout effect keeps them current between fast keystrokes. */
export function useKeys(own: readonly Key[]): void {
  useLayoutEffect(() => {
    keys = [...keys, ...own];
    return () => {
      keys = keys.filter((key) => !own.includes(key));
    };
  });
}

addEventListener('keydown', (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented) return;
  const target = event.target as HTMLElement;
  if (target.closest('input, textarea, select, dialog[open]') !== null) return;
  // Space presses a button, and Enter follows a link.
  if (event.key === ' ' && target.closest('button, a, summary') !== null) return;
  const found = keys.findLast(({ key }) => key === event.key);
  if (found === undefined) return;
  event.preventDefault();
  found.run();
});
