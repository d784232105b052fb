/**
 * The one modal dialog of the app.
 *
 * Invariant: its content is fixed when it opens, so nothing that happens to the screen behind it changes or closes it.
 */
import { signal } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';

interface Opened {
  readonly id: number;
  readonly title: string;
  readonly content: JSX.Element;
  /** The elements that may get the focus back: the control that had it, and then the table around that control. */
  readonly returnsTo: readonly (HTMLElement | null | undefined)[];
}

const opened = signal<Opened | undefined>(undefined);
let lastId = 0;

/** While this is set, Escape does not close the dialog, because its action can no longer be canceled. */
export const isDialogBusy = signal(false);

export function openDialog(title: string, content: JSX.Element): void {
  const control = document.activeElement as HTMLElement | null;
  const returnsTo = [control, control?.closest<HTMLElement>('.scroll'), document.querySelector('main')];
  opened.value = { id: ++lastId, title, content, returnsTo };
  isDialogBusy.value = false;
}

export function closeDialog(): void {
  opened.value = undefined;
  isDialogBusy.value = false;
}

export function DialogHost(): JSX.Element | null {
  // The dialog ends with the session.
  useEffect(() => closeDialog, []);
  return opened.value === undefined ? null : <Dialog key={opened.value.id} {...opened.value} />;
}

function Dialog({ id, title, content, returnsTo }: Opened): JSX.Element {
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = element.current!;
    dialog.showModal();
    return () => {
      dialog.close();
      returnsTo.find((one) => one?.isConnected)?.focus({ preventScroll: true });
    };
  }, []);
  // The browser reports the close in a later task. By then a key may have replaced this dialog with another one.
  const closed = (): void => {
    if (opened.value?.id !== id) return;
    // A browser lets a repeated Escape close any dialog.
    if (isDialogBusy.value) element.current?.showModal();
    else closeDialog();
  };
  return (
    <dialog
      ref={element}
      aria-label={title}
      onCancel={(event) => isDialogBusy.value && event.preventDefault()}
      onClose={closed}
    >
      <h2>{title}</h2>
      {content}
    </dialog>
  );
}
