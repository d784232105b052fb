/**
 * Shows a new token once.
 *
 * Invariant: the token is kept only in memory, and nothing but the user removes it from the screen.
 */
import { signal } from '@preact/signals';
import type { JSX } from 'preact';
import type { NewToken as Created } from '../client/browser.ts';
import { dateTime } from './format.ts';
import { logIn } from './session.ts';
import { Copy } from './ui.tsx';

interface ShownToken extends Created {
  readonly user: string;
  /** Whether the user is the cluster's first one, which ends anonymous access. */
  readonly isFirst: boolean;
}

export const newToken = signal<ShownToken | undefined>(undefined);

export function NewToken({ user, id, token, expiresAtMs, isFirst }: ShownToken): JSX.Element {
  const close = (): void => {
    newToken.value = undefined;
    if (isFirst) void logIn(token);
  };
  return (
    <main class="alone">
      <h1>New token of {user}</h1>
      <p role="alert">Copy the token now. It is not shown again, because the cluster stores only its hash.</p>
      <pre class="card">{token}</pre>
      <p class="quiet">
        Its id is {id}. It {expiresAtMs == null ? 'does not expire' : `expires at ${dateTime(expiresAtMs)}`}.
      </p>
      <div class="buttons">
        <Copy label="Copy token" text={() => token} />
      </div>
      <button type="button" class="main" onClick={close}>
        {isFirst ? 'I have saved it: log in' : 'I have saved it'}
      </button>
    </main>
  );
}
