/** Shows bytes from a user. A cut always has a mark, and a way to see more and to copy everything. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { size } from './format.ts';
import { bestView, excerptOf, shownAs, type View } from './record-text.ts';
import { Copy } from './ui.tsx';

/** How many characters are shown initially and on request. Megabytes of text freeze a browser. */
const CHARS_FEW = 20_000;
const CHARS_MANY = 200_000;

interface ExcerptProps {
  readonly label: string;
  readonly bytes: Uint8Array;
  readonly view?: View;
  readonly charsMax?: number;
}

export function Excerpt({ label, bytes, view = bestView(bytes), charsMax = CHARS_FEW }: ExcerptProps): JSX.Element {
  const [limit, setLimit] = useState(charsMax);
  const { text, isCut } = useMemo(() => excerptOf(view, bytes, limit), [view, bytes, limit]);
  return (
    <>
      <section class="value" aria-label={label} tabIndex={0}>
        <pre class={view === 'Hex' ? 'hex' : ''}>
          {text}
          {isCut && '…'}
        </pre>
      </section>
      {isCut && (
        <p class="buttons">
          <span class="fair">This is only the start of {size(bytes.length)}.</span>
          {limit < CHARS_MANY && (
            <button type="button" onClick={() => setLimit(CHARS_MANY)}>
              Show more
            </button>
          )}
          <Copy label="Copy all" text={() => shownAs(view === 'Hex' ? 'Hex' : 'Text', bytes)} />
        </p>
      )}
    </>
  );
}
