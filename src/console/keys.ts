/** Keys of the screens. Each does what a visible button does too. */
import { useLayoutEffect } from 'preact/hooks';

export interface Key {
  readonly key: string;
  readonly what: string;
  readonly run: () => void;
}

/** No signal: components change them whenever they are drawn, and one that followed them would never rest. */
let keys: readonly Key[] = [];

export function keysNow(): readonly Key[] {
  return keys;
}

/** Keys that count while the calling component is shown. Each acts on what the page shows, also after a quick one. */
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
