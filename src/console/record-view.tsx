/** One record as JSON, text or hex, with its headers. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { dateTime, size } from './format.ts';
import { bestView, type Entry, preview, shownAs, type View } from './record-text.ts';
import { linkTo } from './route.ts';
import { save } from './save.ts';
import { Copy, Facts } from './ui.tsx';

const VIEWS: readonly View[] = ['JSON', 'Text', 'Hex'];
/** How many characters of a value are shown initially and on request. Megabytes of text freeze a browser. */
const CHARS_FEW = 20_000;
const CHARS_MANY = 200_000;

interface RecordViewProps {
  readonly record: Entry;
  /** The stream through which the record was read, or an empty string. */
  readonly stream: string;
}

/** The start of a key or value. Null and empty are badges, which no text in a record can look like. */
export function Preview({
  bytes,
  isNull,
}: {
  bytes: Uint8Array | undefined;
  isNull?: boolean | undefined;
}): JSX.Element {
  if (isNull === true) return <span class="badge state fair">null</span>;
  return bytes?.length === 0 ? <span class="badge quiet">empty</span> : <span>{preview(bytes)}</span>;
}

export function RecordView({ record, stream }: RecordViewProps): JSX.Element {
  const { offset, partition, topic, timestamp, appendTime, key, value, headers } = record;
  const [view, setView] = useState<View>(() => bestView(value));
  const [charsMax, setCharsMax] = useState(CHARS_FEW);
  const isCut = value.length > charsMax;
  const text = useMemo(() => shownAs(view, value, charsMax), [view, value, charsMax]);
  const sized = `${size(value.length)}${isCut ? ' (truncated)' : ''}`;
  const link = linkTo(['topics', topic, 'records'], { partition: String(partition), from: String(offset), stream });
  return (
    <section class="card record" aria-label={`Record ${offset}`}>
      <header class="heading">
        <h2>Record {offset}</h2>
        <fieldset class="views">
          <legend class="hidden">Show the value as</legend>
          {VIEWS.map((one) => (
            <button key={one} type="button" aria-pressed={one === view} onClick={() => setView(one)}>
              {one}
            </button>
          ))}
        </fieldset>
      </header>
      <Facts
        rows={[
          ['Partition', partition],
          ['Appended', dateTime(appendTime ?? timestamp)],
          ['Key', <Preview key="key" bytes={key} />],
          ['Value', value.length > 0 ? sized : <Preview bytes={value} isNull={record.isNull} />],
          ...headers.map((header) => [header.key, <Preview key="header" bytes={header.value} />] as const),
        ]}
      />
      <section class="value" aria-label="Value" tabIndex={0}>
        <pre class={view === 'Hex' ? 'hex' : ''}>{text}</pre>
      </section>
      <p class="buttons">
        {isCut && charsMax < CHARS_MANY && (
          <button type="button" onClick={() => setCharsMax(CHARS_MANY)}>
            Show more
          </button>
        )}
        <button
          type="button"
          onClick={() => save(`${topic}-${partition}-${offset}`, [value as Uint8Array<ArrayBuffer>])}
        >
          Save value
        </button>
        <Copy label="Copy" text={() => shownAs(view === 'Hex' ? 'Hex' : 'Text', value)} />
        <Copy label="Copy link" text={() => new URL(link, location.href).href} />
      </p>
    </section>
  );
}
