import type { ComponentChildren, JSX } from 'preact';
import { formatError, summarizeError } from '../base/error-info.ts';
import type { ErrorInfo } from '../client/browser.ts';

interface ErrorDetailsProps {
  readonly error: ErrorInfo;
  readonly isOpen?: boolean;
  /** What precedes the error's summary. */
  readonly children?: ComponentChildren;
}

/** The summary of an error, which expands to its stack and causes. */
export function ErrorDetails({ error, isOpen = false, children }: ErrorDetailsProps): JSX.Element {
  return (
    <details class="failure" open={isOpen}>
      <summary>
        {children}
        <bdi class="bad">{summarizeError(error)}</bdi>
      </summary>
      <pre>{formatError(error)}</pre>
    </details>
  );
}
