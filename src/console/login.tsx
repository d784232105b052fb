/** The login form of a cluster that requires tokens. */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { logIn } from './session.ts';

export function Login({ reason }: { reason: string }): JSX.Element {
  const [token, setToken] = useState('');
  const input = useRef<HTMLInputElement>(null);
  // Browsers honor `autofocus` only while the page loads.
  useEffect(() => input.current?.focus(), []);
  return (
    <main class="alone">
      <h1>logdrive</h1>
      <p role="alert">{reason}</p>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void logIn(token.trim());
        }}
      >
        <label>
          Token
          <input
            ref={input}
            type="password"
            autocomplete="off"
            required
            value={token}
            onInput={({ currentTarget }) => setToken(currentTarget.value)}
          />
        </label>
        <button type="submit" class="main">
          Log in
        </button>
      </form>
      <p class="quiet">
        An administrator creates one with <code>logdrive user token NAME</code>. On a node's machine,{' '}
        <code>logdrive console</code> opens this page logged in.
      </p>
    </main>
  );
}
